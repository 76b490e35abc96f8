# On top of: archive
archive:
  interval: 500ms
  baseInterval: 6h
  keepFor: 30d
  logRetentionBytes: 1.5GiB
  persistence: { size: 2Gi, storageClassName: slow, accessModes: [ReadWriteMany], annotations: { a: b } }
  resources: { limits: { memory: 1Gi } }
  podAnnotations: { a: b }
  podLabels: { a: b }
  nodeSelector: { disk: hdd }
  tolerations: [{ key: a, operator: Exists }]
  affinity: { nodeAffinity: {} }
