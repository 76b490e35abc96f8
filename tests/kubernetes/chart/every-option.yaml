# Every value at once, each unlike its default: all templates render with them.
replicaCount: 5
image: { repository: example.org/kuberaft, tag: "1", pullPolicy: Always }
imagePullSecrets: [{ name: registry }]
nameOverride: store
fullnameOverride: store
maxMembers: 7
config: { KUBERAFT_ELECTION_TIMEOUT: 2s }
extraEnv: [{ name: RUST_BACKTRACE, value: "1" }]
ports: { client: 8001, peer: 8000, ops: 8002, etcd: 8003 }
allowedHosts: [kv.example.com]
adminAccess: network
auth: { enabled: false }
applications: { shop: { namespace: shop, maxBytes: 1GiB } }
tls:
  enabled: true
  dnsNames: [store.example.org]
  secretName: both
  client: { enabled: true, secretName: for-clients, requireCertificate: true }
  peer: { mode: certManager, secretName: for-peers, allowedName: members.example.org }
  certManager:
    enabled: true
    issuerRef: { name: authority, kind: ClusterIssuer, group: cert-manager.io }
    duration: 24h
    renewBefore: 8h
    dnsNames: [kv.example.org]
    clusterDomain: example.local
persistence:
  size: 2Gi
  storageClassName: fast
  accessModes: [ReadWriteOncePod]
  annotations: { a: b }
persistentVolumeClaimRetentionPolicy: { whenDeleted: Delete, whenScaled: Retain }
resources: { limits: { memory: 2Gi } }
quotaBytes: 1GiB
memoryQuotaBytes: 128MiB
valueMemory: 64MiB
shutdownDelay: 10s
terminationGracePeriodSeconds: 60
podAnnotations: { a: b }
podLabels: { a: b }
nodeSelector: { disk: ssd }
tolerations: [{ key: a, operator: Exists }]
affinity: { nodeAffinity: {} }
topologySpreadConstraints:
  - { maxSkew: 1, topologyKey: rack, whenUnsatisfiable: DoNotSchedule, labelSelector: {} }
priorityClassName: high
serviceAccount: { create: true, name: other, annotations: { a: b } }
service: { type: LoadBalancer, annotations: { a: b }, trafficDistribution: PreferClose }
leaderService: { enabled: true, annotations: { a: b } }
podDisruptionBudget: { enabled: true }
networkPolicy:
  enabled: true
  clientFrom: [{ podSelector: {} }]
  opsFrom: [{ namespaceSelector: {} }]
metrics:
  cluster: east
  serviceMonitor: { enabled: true, interval: 30s, labels: { a: b } }
  prometheusRule: { enabled: true, labels: { a: b }, runbookUrl: https://example.org/runbooks }
  dashboards: { enabled: true, timeRange: 6h, labels: { a: b }, annotations: { c: d } }
backup:
  enabled: true
  schedule: "@hourly"
  timeZone: UTC
  suspend: true
  keep: 2
  retries: 1
  persistence: { size: 1Gi, storageClassName: slow, accessModes: [ReadWriteMany], annotations: { a: b } }
  resources: { limits: { memory: 1Gi } }
  podAnnotations: { a: b }
  podLabels: { a: b }
  nodeSelector: { disk: hdd }
  tolerations: [{ key: a, operator: Exists }]
  affinity: { nodeAffinity: {} }
archive:
  enabled: true
  interval: 2s
  baseInterval: 12h
  keepFor: 30d
  logRetentionBytes: 512MiB
  persistence: { size: 1Gi, storageClassName: slow, accessModes: [ReadWriteMany], annotations: { a: b } }
  podLabels: { a: b }
backupEncryption: { secretName: backup-key, key: keys.txt }
skipChecks: { peers: true }
waitJob: { enabled: true, timeoutSeconds: 60, resources: { limits: { memory: 64Mi } } }
