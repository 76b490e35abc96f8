# On top of: backup
backup:
  enabled: true
  schedule: "*/5 * * * *"
  timeZone: Europe/Berlin
  suspend: true
  keep: 3
  retries: 0
  persistence: { size: 2Gi, storageClassName: slow, accessModes: [ReadWriteMany], annotations: { a: b } }
  resources: { limits: { memory: 1Gi } }
  podAnnotations: { a: b }
  podLabels: { a: b }
  nodeSelector: { disk: hdd }
  tolerations: [{ key: a, operator: Exists }]
  affinity: { nodeAffinity: {} }
