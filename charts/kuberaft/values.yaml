# Number of members at the first installation. Afterwards the live count wins as long as this value is unchanged, so
# that `helm upgrade` does not undo `kubectl scale`. 3 survives the loss of one member, 5 of two. null leaves the number to
# others, such as an autoscaler or `kubectl scale` under GitOps; a new StatefulSet then begins with one member
replicaCount: 3

global:
  # Registry of all images of a parent chart; image.registry comes first
  imageRegistry: ""
  imagePullSecrets: []

image:
  # Image of kuberaft
  repository: ghcr.io/kuberaft/kuberaft
  # Registry, in place of the one that the repository begins with
  registry: ""
  # Tag; empty: the chart's appVersion
  tag: ""
  # Digest (sha256:…), in place of the tag
  digest: ""
  pullPolicy: IfNotPresent
# Secrets to pull the image with, by name or as a pod has them
imagePullSecrets: []

# Replaces the chart's name in resource names
nameOverride: ""
# Replaces the whole resource name
fullnameOverride: ""

# Most members that the pods' permissions reach; more replicas than this are not added to the cluster
maxMembers: 9

# The `topology.kubernetes.io/zone` that the leader should be in. Changing it restarts no pod
leaderZone: ""

# Settings of `kuberaft serve` as environment variables, for example KUBERAFT_ELECTION_TIMEOUT: 1s. They replace those of the
# chart
config: {}
# More environment variables, as a pod's `env` has them
extraEnv: []
# The same from Secrets and ConfigMaps, as a container's `envFrom` has them
extraEnvFrom: []

# Additions to the members' pods, as a pod has them
extraVolumes: []
extraVolumeMounts: []
extraContainers: []
# They run before the one that restores a backup
initContainers: []
# Further objects of the release; templates in them are filled in
extraObjects: []
# Labels of all objects, not of pods (podLabels)
commonLabels: {}
statefulSetAnnotations: {}

ports:
  # Clients (HTTP)
  client: 7001
  # Members among each other (gRPC)
  peer: 7000
  # Health and metrics
  ops: 7002
  # Clients again, where those of etcd expect them: the same APIs as at ports.client
  etcd: 2379

# Names by which HTTP clients reach the client and ops ports from elsewhere, such as an Ingress's hosts. Names of this
# release's Services, IP addresses and names of the certificate need no entry (docs/security.md)
allowedHosts: []
# Who may change members, hand leadership over, take backups and compact: loopback, commands in the pods, `--kube` and
# this release's jobs; network, everyone who reaches the client port. With authentication enabled, only root may
adminAccess: loopback

auth:
  # true: every request needs a user with permission (docs/access.md). false: none does. null: `kuberaft auth enable` and
  # `kuberaft auth disable` decide
  enabled: null
  # Each has a name and permissions, for example {name: app, permissions: [{prefix: /app/, access: readwrite}]}
  roles: []
  # Each has a name, roles and, unless it uses a client certificate, passwordSecret: {name: SECRET, key: password}
  users: []
  # Each has a name, roles, and a namespace unless it is the release's
  serviceAccounts: []
  # Each has a name, a prefix, and maxBytes, maxKeys or both
  quotas: []
  # Audience of the service accounts' projected tokens; empty: <full name>.<namespace>
  audience: ""
  # Members also ask the API server about each token. That notices deleted pods, and fails while the API server is away
  tokenReview: false
  # Audit log on standard output: admin, writes or all; empty: none
  audit: ""
  # Secret with the username and password of a user with the role root, for backups and `helm test`. Needed only if members
  # have certificates in place of a shared secret (tls.peer.mode)
  adminSecretName: ""

tls:
  # TLS for clients (docs/tls.md). Members have it among each other whatever this is: tls.peer.mode
  enabled: false
  # Secret with tls.crt, tls.key and ca.crt, for both ports
  secretName: ""
  client:
    # The client port speaks https
    enabled: true
    # Secret of this port alone
    secretName: ""
    # Clients must show a certificate of ca.crt
    requireCertificate: false
  peer:
    # TLS among members. auto: certificates that the members make themselves, from a secret that the first of them puts
    # into Secret <name>-peer; with tls.secretName, tls.peer.secretName or tls.certManager.enabled, those certificates.
    # certManager and secret: these certificates in any case. off: no TLS, for tests only. Change it only while the
    # release is scaled to 0
    mode: auto
    # Secret with tls.crt, tls.key and ca.crt of this port alone
    secretName: ""
    # DNS name that each member's certificate must have; empty: with cert-manager the headless Service's, otherwise none
    # in particular
    allowedName: ""
  selfSigned:
    # The chart makes an authority and the client port's certificate, and keeps both across upgrades. Needs tls.enabled. Not
    # for Argo CD or `helm template`, which cannot read what the chart made before
    enabled: false
    # Lifetime of the certificate
    validDays: 825
    # `helm upgrade` renews the certificate when it has fewer days left. Nothing renews it between upgrades
    renewBeforeDays: 550
    # Further names of the certificate, for example a load balancer's
    dnsNames: []
    clusterDomain: cluster.local
  certManager:
    # cert-manager makes and renews the Secrets
    enabled: false
    # Issuer, which must put ca.crt into the Secret (a CA, Vault or self-signed one, not ACME)
    issuerRef:
      name: ""
      kind: Issuer
      group: cert-manager.io
    # As the API server writes them, so that GitOps tools see no difference
    duration: 2160h0m0s
    renewBefore: 720h0m0s
    # Further names of the client port's certificate, for example a load balancer's
    dnsNames: []
    clusterDomain: cluster.local

persistence:
  # Without it data lives as long as the pod: for tests only
  enabled: true
  # Size of each member's volume; changing it later needs a volume expansion (README)
  size: 10Gi
  # Storage class; empty: the cluster's default
  storageClassName: ""
  accessModes: [ReadWriteOnce]
  annotations: {}

# What happens to volumes: of scaled-down members always kept; of a deleted release kept unless Delete
persistentVolumeClaimRetentionPolicy:
  whenDeleted: Retain
  whenScaled: Retain

# Of each member. The CPU limit, or else the CPU request, also sets the default number of I/O threads
resources:
  requests:
    cpu: 100m
    memory: 256Mi
  limits:
    memory: 1Gi

# Size that the keys may take in the memory of each member, for example 512MiB; empty: a quarter of the memory limit, at
# most 8GiB. Above it, puts are refused
quotaBytes: ""

# Time to continue to serve after SIGTERM while Services and load balancers take notice
shutdownDelay: 5s
terminationGracePeriodSeconds: 300

probes:
  # The process answers; this never depends on a quorum
  startup:
    periodSeconds: 2
    failureThreshold: 150
  liveness:
    periodSeconds: 10
    timeoutSeconds: 5
    failureThreshold: 6
  # A leader is known and what is committed is applied; an election is too short to be seen
  readiness:
    periodSeconds: 2
    timeoutSeconds: 2
    failureThreshold: 5

podAnnotations: {}
podLabels: {}
# Whether user and group ids are left to the cluster, as OpenShift wants it: true, false, or auto, which asks the API server
openshift: auto
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

nodeSelector: {}
tolerations: []
# Replaces the soft anti-affinity that keeps members on different nodes
affinity: {}
# Replaces the soft spread over zones and nodes
topologySpreadConstraints: []
priorityClassName: ""

serviceAccount:
  # Made by the chart
  create: true
  # Name; empty: the full name
  name: ""
  annotations: {}

service:
  # Type of the client Service
  type: ClusterIP
  annotations: {}
  labels: {}
  # Of all Services: SingleStack, PreferDualStack or RequireDualStack; empty: the cluster's default
  ipFamilyPolicy: ""
  # For example [IPv6, IPv4]
  ipFamilies: []
  # Fixed ports of the nodes, for types NodePort and LoadBalancer; 0: any
  nodePorts:
    client: 0
    etcd: 0
  # Cluster, or Local to keep the clients' addresses
  externalTrafficPolicy: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
leaderService:
  # A Service that leads to the leader only
  enabled: true
  annotations: {}

ingress:
  # Leads HTTP clients from outside to the client Service
  enabled: false
  className: ""
  annotations: {}
  # Names of hosts; the client port allows them
  hosts: []
  # As an Ingress has it
  tls: []
httpRoute:
  # The same through a Gateway
  enabled: false
  # The Gateway, as an HTTPRoute names it
  parentRefs: []
  hostnames: []
  annotations: {}

podDisruptionBudget:
  enabled: true

networkPolicy:
  # Lets only this release's members reach the peer port. Needs a network plug-in that enforces policies
  enabled: true
  # Who may reach the client port, as in a NetworkPolicy's `from`, in addition to this release's jobs; empty: everyone
  clientFrom: []
  # Who may reach the ops port, such as Prometheus; the kubelet's probes always may. Empty: everyone
  opsFrom: []
  # Who may reach the ports that extraContainers and sidecars in initContainers declare; empty: as clientFrom
  sidecarFrom: []
  # Opens port 15008, through which Istio's ambient mode tunnels all ports, to those who may reach the client port
  # (docs/gitops.md)
  istioAmbient: true

metrics:
  serviceMonitor:
    # For the Prometheus operator
    enabled: false
    interval: 15s
    labels: {}
    relabelings: []
    metricRelabelings: []
  prometheusRule:
    # Alerts, each with a runbook page
    enabled: false
    labels: {}
    # Names of alerts to leave out, for example [KuberaftEvenVoters]
    excludeRules: []
    thresholds:
      # KuberaftLeaderChangesOften: changes in 15 minutes
      leaderChanges: 4
      # KuberaftSlowFlush: 99th percentile of a flush
      flushSeconds: 0.1
      # KuberaftSlowPeer: round trip to a member
      peerSeconds: 0.1
      # KuberaftProposalsFailing: failed writes
      failuresPerSecond: 1
      # KuberaftNearQuota: share of the quota
      quotaRatio: 0.8
      # KuberaftMemoryHigh: share of resources.limits.memory. Without a limit the chart leaves this alert out
      memoryRatio: 0.85
      # KuberaftDiskLow: free space. Keep it above the members' reserve, which is 192 MiB by default
      diskFreeMiB: 512
      # KuberaftCertificateExpiry: remaining lifetime
      certificateDays: 7
      # KuberaftArchiveStale: time since the archive was last up to date; at least twice archive.interval
      archiveSeconds: 120
    # Base address of the runbook pages
    runbookUrl: https://github.com/kuberaft/kuberaft/blob/main/docs/runbooks
  dashboards:
    # Grafana dashboards as ConfigMaps for its sidecar
    enabled: false
    labels:
      grafana_dashboard: "1"
    annotations: {}


backup:
  # A CronJob that saves the whole state to a volume of its own, or to an object store
  enabled: false
  # When, as cron says it
  schedule: "17 2 * * *"
  # Time zone of the schedule, for example Europe/Berlin; empty: that of the controller manager
  timeZone: ""
  # Keeps the schedule and saves nothing
  suspend: false
  # So many backups are kept; the oldest is removed once a new one is verified. Room for one more is needed
  keep: 7
  # Backups older than this are removed, too, for example 720h; empty: `keep` alone decides
  keepFor: ""
  objectStore:
    # Where backups go instead of a volume: s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH
    url: ""
    # Secret whose keys are variables with credentials, such as AWS_ACCESS_KEY_ID; empty: the identity that the cloud gives to the pod
    secretName: ""
    # Further variables, for example AWS_REGION, or AWS_ENDPOINT_URL for another store than Amazon's
    env: {}
  check:
    # When a second CronJob reads the newest backup where it is kept, every byte; empty: never
    schedule: ""
    resources:
      requests:
        cpu: 50m
        memory: 64Mi
      limits:
        memory: 1Gi
  # More environment variables of the backup and check pods, as a container's `env` has them
  extraEnv: []
  # More volumes of these pods, for example with a private CA or a key file
  extraVolumes: []
  extraVolumeMounts: []
  # Service account of these pods, for clouds that tie identities to it; empty: the namespace's default
  serviceAccountName: ""
  # How often a failed backup is tried again
  retries: 3
  persistence:
    # Name of a volume claim to use; empty: one is made, and kept when the release is uninstalled
    existingClaim: ""
    size: 10Gi
    # Storage class; empty: the cluster's default
    storageClassName: ""
    accessModes: [ReadWriteOnce]
    annotations: {}
  resources:
    requests:
      cpu: 50m
      memory: 64Mi
    limits:
      memory: 256Mi
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}

archive:
  # A Deployment that continuously copies the log and base backups to an object store or a volume, for point-in-time restores
  enabled: false
  # Longest time between two uploads, in ms, s or m; a disaster loses about this much
  interval: 5s
  # Longest time between two base backups
  baseInterval: 24h
  # How far back the archive stays restorable; empty: nothing is removed
  keepFor: 168h
  # Log that each member keeps so that the archiver can catch up after an interruption; at most half of persistence.size
  logRetentionBytes: 256MiB
  objectStore:
    # Where the archive goes instead of a volume: s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH. It must differ
    # from backup.objectStore.url
    url: ""
    # As in backup.objectStore
    secretName: ""
    env: {}
  # More environment variables of the archiver, as a container's `env` has them
  extraEnv: []
  # More volumes of its pod, for example with a private CA or a key file
  extraVolumes: []
  extraVolumeMounts: []
  # Service account of its pod, for clouds that tie identities to it; empty: the namespace's default
  serviceAccountName: ""
  persistence:
    # Name of a volume claim to use; empty: one is made, and kept when the release is uninstalled
    existingClaim: ""
    size: 10Gi
    # Storage class; empty: the cluster's default
    storageClassName: ""
    accessModes: [ReadWriteOnce]
    annotations: {}
  resources:
    requests:
      cpu: 50m
      memory: 128Mi
    limits:
      memory: 512Mi
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}

backupEncryption:
  # Secret with a key file from `kuberaft snapshot keygen`. Backups and the archive are encrypted with it, and the check and
  # the restore decrypt with it; empty: no encryption
  secretName: ""
  # Name of that file in the Secret
  key: key

restore:
  # A backup that a new cluster begins with: its URL in an object store, or that of a path, for the newest one there and the
  # archived log after it. Nothing is restored where a cluster was formed already
  url: ""
  # Revision at which the replay of an archive stops; empty: its end. Quote a number of more than 15 digits
  toRevision: ""
  # Time at which it stops instead, for example "2026-01-31T12:00:00Z"
  toTime: ""
  # ID of the cluster to restore, in quotes, if the path holds backups of several
  cluster: ""
  # As in backup.objectStore
  secretName: ""
  env: {}
  # More environment variables of the init container that restores, as a container's `env` has them
  extraEnv: []
  # More volumes of the members' pods, for example with a private CA or a key file. They must exist while they are listed here
  extraVolumes: []
  # Mounts of that init container alone
  extraVolumeMounts: []

recover:
  # The ID of a cluster that has lost its quorum for good. A Job recovers it once, from the volume with the latest log, and
  # deletes the other volumes. Remove the value afterwards
  cluster: ""

repairJob:
  # When a Job checks for a release without a leader, and replaces its outdated pods: on each Helm `upgrade`, `always` for
  # tools that only render the chart, or `never`. It has the resources of `waitJob`
  mode: upgrade

waitJob:
  # A hook that lets `helm install` and `helm upgrade` end only when all pods are updated and ready, or fail
  enabled: false
  # So long; keep it below Helm's own --timeout, which is 5 minutes unless given
  timeoutSeconds: 270
  resources:
    requests:
      cpu: 10m
      memory: 32Mi
    limits:
      memory: 128Mi

testPod:
  # Of each container of the pod that `helm test` runs
  resources:
    requests:
      cpu: 10m
      memory: 32Mi
    limits:
      memory: 128Mi
