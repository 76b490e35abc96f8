# The comment after each value says what changing it does to a running release (docs/changing-values.md):
#   at once   it takes effect without restarting a member
#   rollout   the members' pods are replaced one at a time
#   steps     it needs the steps on that page
#   fixed     it cannot change

# Number of members at the first install. While this value is unchanged, the live count takes precedence, so `helm
# upgrade` does not undo `kubectl scale`. 3 tolerates the loss of one member, 5 of two. null leaves the count to others,
# such as `kubectl scale` under GitOps; a new StatefulSet then starts with one member
replicaCount: 3  # at once

global:
  # Registry for all images, as set by a parent chart; image.registry takes precedence
  imageRegistry: ""  # rollout
  # Added to imagePullSecrets. Other global values are ignored
  imagePullSecrets: []  # rollout

image:
  # Image repository
  repository: ghcr.io/kuberaft/kuberaft  # rollout
  # Overrides the registry in image.repository
  registry: ""  # rollout
  # Image tag; defaults to the chart's appVersion
  tag: ""  # rollout
  # Image digest (sha256:…); overrides the tag
  digest: ""  # rollout
  pullPolicy: IfNotPresent  # rollout
# Image pull secrets, as names or as in a pod spec
imagePullSecrets: []  # rollout

# Overrides the chart name in resource names
nameOverride: ""  # fixed
# Overrides the full resource name
fullnameOverride: ""  # fixed

# Maximum number of members; replicas beyond it do not join the cluster
maxMembers: 9  # rollout

# Preferred `topology.kubernetes.io/zone` for the leader
leaderZone: ""  # at once

upgrade:
  # How long a rollback stays possible after the last member was upgraded: a duration (0s finalizes at once), or manual
  # to wait for `kuberaft member finalize-upgrade`; defaults to 24h
  finalizeAfter: ""  # rollout
  # How long each updated pod must stay ready before the next one is replaced
  minReadySeconds: 0  # at once
  # Update only the pods with this ordinal or a higher one. With three members, 2 tries a change on one
  partition: 0  # at once

# Overrides the chart's refusals, for example `peers: true`. Each refusal names its key, and docs/changing-values.md lists them
skipChecks: {}  # at once

# Settings of `kuberaft serve` as environment variables, for example KUBERAFT_ELECTION_TIMEOUT: 1s. They override the
# chart's own
config: {}  # rollout
# Extra environment variables, as in a container's `env`
extraEnv: []  # rollout
# Extra environment variables from Secrets and ConfigMaps, as in a container's `envFrom`
extraEnvFrom: []  # rollout

# Extra volumes, mounts and containers for the member pods, as in a pod spec
extraVolumes: []  # rollout
extraVolumeMounts: []  # rollout
extraContainers: []  # rollout
# Extra init containers; they run before the one that restores a backup
initContainers: []  # rollout
# Extra objects to deploy with the release, rendered as templates
extraObjects: []  # at once
# Labels for all objects and pods, except the members' claims; values may be templates. On a pod, the chart's own labels and
# podLabels take precedence
commonLabels: {}  # rollout
statefulSetAnnotations: {}  # at once

ports:
  # Client port (HTTP)
  client: 7001  # rollout
  # Peer port (gRPC)
  peer: 7000  # steps
  # Health and metrics port
  ops: 7002  # rollout
  # Second client port, where etcd clients expect it; serves the same APIs as ports.client
  etcd: 2379  # rollout

# Extra host names that HTTP clients use for the client and ops ports, such as Ingress hosts. This release's Service
# names, IP addresses and the certificate's names are always allowed (docs/security.md)
allowedHosts: []  # rollout
# Who may change membership, transfer leadership, take backups and compact: loopback (commands in the pods, `--kube` and
# this release's jobs) or network (anyone who can reach the client port). That holds with auth.enabled=false; otherwise only root may
adminAccess: loopback  # rollout

# Applications by name, for example shop: {namespace: shop, maxBytes: 1GiB}. Each gets a user for its prefix, which defaults to
# /NAME/, and a Secret in its namespace (docs/applications.md). The other fields are maxKeys, serviceAccount, secretName and enabled
applications:
  # The default application may use all keys; `app: {enabled: false}` removes it
  app:
    prefix: ""  # at once

auth:
  # true requires an authorized user for every request (docs/access.md), and false opens the release to every client. null is
  # true for a new release, unless its clients need certificates and it has no application but `app`. An open one, or a secondary of an open source, must choose
  enabled: null  # rollout
  # Roles, each with a name and permissions, for example {name: app, permissions: [{prefix: /app/, access: readwrite}]}
  roles: []  # at once
  # Users, each with a name, roles and, unless it uses a client certificate, passwordSecret: {name: SECRET, key:
  # password}
  users: []  # at once
  # Service accounts, each with a name, roles and a namespace, which defaults to the release's
  serviceAccounts: []  # at once
  # Quotas, each with a name, a prefix, and maxBytes, maxKeys or both
  quotas: []  # at once
  # Audience of projected service account tokens; defaults to <full name>.<namespace>. While the values declare no
  # access, null keeps the release's current audience
  audience: null  # rollout
  # Also validate each token with the API server. This detects deleted pods, but fails while the API server is
  # unavailable. Off by default; while the values declare no access, null keeps the release's current setting
  tokenReview: null  # rollout
  # Level of the audit log on standard output: admin, writes or all; empty disables it
  audit: ""  # rollout

tls:
  # Require TLS of clients, which may otherwise use plain text too (docs/tls.md). The members issue the certificate, unless
  # this is true and a Secret, selfSigned or certManager is set. Peer TLS is independent of this; see tls.peer.mode
  enabled: false  # rollout
  # Extra DNS names for the client port's certificate, for example a load balancer's
  dnsNames: []  # rollout
  # DNS domain of the Kubernetes cluster, for the same certificate
  clusterDomain: cluster.local  # rollout
  # Secret with tls.crt, tls.key and ca.crt, for both ports
  secretName: ""  # steps
  client:
    # Serve TLS on the client port; false serves only plain text
    enabled: true  # rollout
    # Secret for the client port only
    secretName: ""  # rollout
    # Require client certificates signed by ca.crt; otherwise one is verified if it is offered
    requireCertificate: false  # rollout
  peer:
    # Peer TLS. auto: members derive their certificates from a secret that the first member stores in Secret
    # <name>-peer, or use the certificates from tls.secretName, tls.peer.secretName or tls.certManager.enabled if set.
    # certManager and secret: always use those certificates. off: no TLS, for tests only. Change this only while the
    # release is scaled to 0
    mode: auto  # steps
    # Secret with tls.crt, tls.key and ca.crt for the peer port only
    secretName: ""  # steps
    # DNS name that every member's certificate must have; defaults to the headless Service's with cert-manager, and
    # otherwise to no required name
    allowedName: ""  # steps
  selfSigned:
    # Generate a CA and the client port's certificate, and keep both across upgrades. Requires tls.enabled. Does not
    # work with Argo CD or `helm template`, which cannot read what the chart generated earlier
    enabled: false  # rollout
    # Lifetime of the certificate
    validDays: 825  # at once
    # `helm upgrade` renews the certificate when fewer than this many days remain. It is not renewed between upgrades
    renewBeforeDays: 550  # at once
    # Extra DNS names for the certificate, for example a load balancer's
    dnsNames: []  # at once
    clusterDomain: cluster.local  # at once
  certManager:
    # Use cert-manager to issue and renew the certificates
    enabled: false  # steps
    # Issuer, which must put ca.crt into the Secret (a CA or Vault issuer, not ACME)
    issuerRef:
      name: ""  # steps
      kind: Issuer  # steps
      group: cert-manager.io  # steps
    # Written in the API server's normalized form, so that GitOps tools see no drift
    duration: 2160h0m0s  # at once
    renewBefore: 720h0m0s  # at once
    # Extra DNS names for the client port's certificate, for example a load balancer's
    dnsNames: []  # at once
    clusterDomain: cluster.local  # at once

persistence:
  # Use persistent volumes. If disabled, data is lost with the pod: for tests only
  enabled: true  # steps
  # Size of each member's volume, which sets the default quota; changing it later requires a volume expansion (README)
  size: 10Gi  # steps
  # Storage class; empty uses the cluster's default
  storageClassName: ""  # steps
  accessModes: [ReadWriteOnce]  # steps
  annotations: {}  # steps

# Volumes are always retained on scale-down, and retained on uninstall unless whenDeleted is Delete
persistentVolumeClaimRetentionPolicy:
  whenDeleted: Retain  # at once
  whenScaled: Retain  # fixed

# Resources of each member. The default CPU request suits a light load and fits any node; request two cores for production. The
# CPU limit, or else the CPU request, also sets the default number of I/O threads
resources:
  requests:
    cpu: 100m  # rollout
    memory: 256Mi  # rollout
  limits:
    memory: 1Gi  # rollout

# Maximum size of all keys and values, for example 4GiB; defaults to what fits the volume, at most 8GiB. Above it, puts
# are rejected
quotaBytes: ""  # rollout
# Maximum size of keys, leases and values below 512 bytes; defaults to a quarter of the memory limit, or more with a larger
# `quotaBytes`
memoryQuotaBytes: ""  # rollout
# Size of the cache for larger values; defaults to an eighth of the memory limit, at most 1GiB
valueMemory: ""  # rollout
# Maximum compares in a transaction, and operations in each branch, as etcd's --max-txn-ops: up to 16384; defaults to 128
txnOpsMax: null  # rollout
# Maximum size of a key, up to 20KiB; defaults to 4KiB
keyBytesMax: ""  # rollout
# Accept keys as long as values, as etcd does. A URL of the HTTP API cannot name a key above 20KiB
longKeys: false  # rollout
# Maximum size of a value, as etcd's --max-request-bytes; defaults to 1536KiB. Raise `requestBytesMax` with it
valueBytesMax: ""  # rollout
# Maximum size of a request, up to 11MiB; defaults to 2MiB. Members do not start unless the largest key and value fit,
# with 1KiB to spare
requestBytesMax: ""  # rollout
# Maximum concurrent streams per connection, as etcd's --max-concurrent-streams; defaults to 65536
streamsMax: null  # rollout

# How long to keep serving after SIGTERM, while Services and load balancers remove the pod
shutdownDelay: 5s  # rollout
terminationGracePeriodSeconds: 300  # rollout

probes:
  # Checks that the process responds; never depends on a quorum
  startup:
    periodSeconds: 2  # rollout
    failureThreshold: 150  # rollout
  liveness:
    periodSeconds: 10  # rollout
    timeoutSeconds: 5  # rollout
    failureThreshold: 6  # rollout
  # Checks that a leader is known and committed entries are applied; an election is too short to fail it
  readiness:
    periodSeconds: 2  # rollout
    timeoutSeconds: 2  # rollout
    failureThreshold: 5  # rollout

podAnnotations: {}  # rollout
podLabels: {}  # rollout
# Let the cluster assign user and group IDs, as OpenShift requires: true, false, or auto to detect it from the API
# server
openshift: auto  # rollout
podSecurityContext:
  runAsNonRoot: true  # rollout
  runAsUser: 65532  # steps
  runAsGroup: 65532  # rollout
  fsGroup: 65532  # rollout
  fsGroupChangePolicy: OnRootMismatch  # rollout
  seccompProfile:
    type: RuntimeDefault  # rollout
securityContext:
  allowPrivilegeEscalation: false  # rollout
  readOnlyRootFilesystem: true  # rollout
  capabilities:
    drop: [ALL]  # rollout

nodeSelector: {}  # rollout
tolerations: []  # rollout
# Overrides the default soft anti-affinity, which keeps members on different nodes
affinity: {}  # rollout
# Overrides the default soft spread across zones and nodes
topologySpreadConstraints: []  # rollout
# Require a node for each member and an even spread across zones, instead of preferring them. A pod stays Pending if that is
# impossible, or if the nodes have no zone label
strictSpread: false  # rollout
# Let the members list nodes, through a ClusterRole, so that they can tell when they all run in one of several zones
readNodeZones: false  # at once
priorityClassName: ""  # rollout

serviceAccount:
  # Create the service account
  create: true  # rollout
  # Name of the service account; defaults to the full name
  name: ""  # rollout
  annotations: {}  # at once

service:
  # Type of the client Service
  type: ClusterIP  # at once
  annotations: {}  # at once
  labels: {}  # at once
  # IP family policy of all Services: SingleStack, PreferDualStack or RequireDualStack; empty uses the cluster's default
  ipFamilyPolicy: ""  # at once
  # For example [IPv6, IPv4]
  ipFamilies: []  # steps
  # Fixed node ports for types NodePort and LoadBalancer; 0 assigns any
  nodePorts:
    client: 0  # at once
    etcd: 0  # at once
  # Cluster, or Local to preserve client source addresses
  externalTrafficPolicy: ""  # at once
  # Send clients to a member near them: PreferSameZone or PreferSameNode (Kubernetes 1.34), or PreferClose, the earlier
  # name of PreferSameZone (1.31); empty spreads them over all members
  trafficDistribution: ""  # at once
  loadBalancerClass: ""  # steps
  loadBalancerSourceRanges: []  # at once
leaderService:
  # Create a Service that routes only to the leader
  enabled: true  # rollout
  annotations: {}  # at once

ingress:
  # Create an Ingress that routes external HTTP clients to the client Service
  enabled: false  # rollout
  className: ""  # at once
  annotations: {}  # at once
  # Host names, which are also allowed on the client port
  hosts: []  # rollout
  # TLS settings, as in an Ingress spec
  tls: []  # at once
httpRoute:
  # Create an HTTPRoute that routes to the client Service through a Gateway
  enabled: false  # rollout
  # The Gateway to attach to, as in an HTTPRoute spec
  parentRefs: []  # at once
  hostnames: []  # rollout
  annotations: {}  # at once

podDisruptionBudget:
  enabled: true  # at once

networkPolicy:
  # Allow only this release's members to reach the peer port. Requires a network plugin that enforces policies
  enabled: true  # at once
  # Sources allowed on the client port besides this release's jobs, as in a NetworkPolicy's `from`; empty allows all
  clientFrom: []  # at once
  # Sources allowed on the ops port, such as Prometheus; kubelet probes are always allowed. Empty allows all
  opsFrom: []  # at once
  # Sources allowed on the ports declared by extraContainers and by sidecars in initContainers; defaults to clientFrom
  sidecarFrom: []  # at once
  # Open port 15008, through which Istio's ambient mode tunnels all ports, to the sources allowed on the client port
  # (docs/gitops.md)
  istioAmbient: true  # at once

metrics:
  # Name of this Kubernetes cluster, if several share a Prometheus. It becomes the label `cluster` of metrics and alerts
  cluster: ""  # at once
  serviceMonitor:
    # Create a ServiceMonitor for the Prometheus operator
    enabled: false  # at once
    # Scrape interval. The alerts adapt to it
    interval: 15s  # at once
    labels: {}  # at once
    relabelings: []  # at once
    metricRelabelings: []  # at once
  prometheusRule:
    # Create a PrometheusRule with alerts, each linked to a runbook
    enabled: false  # at once
    labels: {}  # at once
    # Names of alerts to exclude, for example [KuberaftEvenVoters]
    excludeRules: []  # at once
    thresholds:
      # KuberaftLeaderChangesOften: changes in 15 minutes
      leaderChanges: 4  # at once
      # KuberaftSlowFlush: 99th percentile of a flush
      flushSeconds: 0.1  # at once
      # KuberaftSlowPeer: round-trip time to a member
      peerSeconds: 0.1  # at once
      # KuberaftProposalsFailing: failed writes
      failuresPerSecond: 1  # at once
      # KuberaftNearQuota, KuberaftNearMemoryQuota, KuberaftTenantNearQuota: fraction of the quota
      quotaRatio: 0.8  # at once
      # KuberaftMemoryHigh: fraction of resources.limits.memory. The alert is omitted if there is no limit
      memoryRatio: 0.85  # at once
      # KuberaftDiskLow: free space. Keep it above the members' reserve, which is 192 MiB by default
      diskFreeMiB: 512  # at once
      # KuberaftCertificateExpiry: remaining lifetime
      certificateDays: 7  # at once
      # KuberaftArchiveStale: time since the archive was last up to date; at least twice archive.interval
      archiveSeconds: 120  # at once
      # KuberaftFollowLagging: time since a secondary last had all of its source's writes
      followLagSeconds: 30  # at once
    # Base URL of your own runbooks, such as no-leader.md. With the default, alerts link to sections of the manual
    runbookUrl: https://github.com/kuberaft/kuberaft/blob/main/docs/runbooks  # at once
  dashboards:
    # Create Grafana dashboards as ConfigMaps for Grafana's sidecar
    enabled: false  # at once
    # Time range with which the dashboard opens
    timeRange: 30m  # at once
    labels:
      grafana_dashboard: "1"  # at once
    annotations: {}  # at once


backup:
  # Create a CronJob that saves a snapshot to a dedicated volume or an object store
  enabled: false  # at once
  # Schedule, in cron format
  schedule: "17 2 * * *"  # at once
  # Time zone of the schedule, for example Europe/Berlin; defaults to that of the controller manager
  timeZone: ""  # at once
  # Suspend the CronJob
  suspend: false  # at once
  # Number of backups to keep. The oldest is deleted after a new one is verified, so leave room for one more
  keep: 7  # at once
  # Also delete backups older than this, for example 720h; if empty, only `keep` applies
  keepFor: ""  # at once
  objectStore:
    # Object store to use instead of a volume: s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH
    url: ""  # at once
    # Secret with credentials as environment variables, such as AWS_ACCESS_KEY_ID; empty uses the pod's cloud identity
    secretName: ""  # at once
    # Extra environment variables, for example AWS_REGION, or AWS_ENDPOINT_URL for an S3-compatible store
    env: {}  # at once
  check:
    # Schedule of a second CronJob that verifies the newest stored backup in full; empty disables it
    schedule: ""  # at once
    resources:
      requests:
        cpu: 50m  # at once
        memory: 64Mi  # at once
      limits:
        memory: 1Gi  # at once
  # Extra environment variables for the backup and check pods, as in a container's `env`
  extraEnv: []  # at once
  # Extra volumes for these pods, for example with a private CA or a key file
  extraVolumes: []  # at once
  extraVolumeMounts: []  # at once
  # Service account of these pods, for cloud workload identity; empty uses the namespace's default
  serviceAccountName: ""  # at once
  # Number of times to retry a failed backup
  retries: 3  # at once
  # Let the leader delete a run that cannot start once the values have changed, so that it does not block later ones. For
  # that, the members may get and delete any Job of the namespace by its name
  deleteStuckJobs: true  # at once
  persistence:
    # Existing volume claim to use; if empty, one is created, and kept when the release is uninstalled
    existingClaim: ""  # at once
    # If empty, an existing claim keeps its size, and a new one fits the retention at the full quota, up to 100Gi. Argo CD
    # and `helm template` cannot tell the two apart and get 10Gi, so set it there (docs/backup.md)
    size: ""  # steps
    # Storage class; empty uses the cluster's default
    storageClassName: ""  # steps
    accessModes: [ReadWriteOnce]  # steps
    annotations: {}  # at once
  resources:
    requests:
      cpu: 50m  # at once
      memory: 64Mi  # at once
    limits:
      memory: 256Mi  # at once
  podAnnotations: {}  # at once
  podLabels: {}  # at once
  nodeSelector: {}  # at once
  tolerations: []  # at once
  affinity: {}  # at once

archive:
  # Create a Deployment that continuously copies the log and base backups to an object store or a volume, for
  # point-in-time restores. null does so if the members have volumes, and takes their size, class, nodeSelector and
  # tolerations as defaults
  enabled: null  # rollout
  # Maximum interval between uploads, in ms, s or m; a disaster loses about this much
  interval: 5s  # at once
  # Maximum interval between base backups
  baseInterval: 24h  # at once
  # How far back the archive stays restorable, as far as its claim has room; empty keeps everything that fits
  keepFor: 168h  # at once
  # Amount of log that each member retains so that the archiver can catch up after an interruption; at most half of
  # persistence.size
  logRetentionBytes: 256MiB  # rollout
  objectStore:
    # Object store to use instead of a volume: s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH. Must differ
    # from backup.objectStore.url
    url: ""  # at once
    # As in backup.objectStore
    secretName: ""  # at once
    env: {}  # at once
  # Extra environment variables for the archiver, as in a container's `env`
  extraEnv: []  # at once
  # Extra volumes for the archiver, for example with a private CA or a key file
  extraVolumes: []  # at once
  extraVolumeMounts: []  # at once
  # Service account of the archiver, for cloud workload identity; empty uses the namespace's default
  serviceAccountName: ""  # at once
  persistence:
    # Existing volume claim to use; if empty, one is created, and kept when the release is uninstalled
    existingClaim: ""  # at once
    # As in backup.persistence
    size: ""  # steps
    # Storage class; empty uses the cluster's default
    storageClassName: ""  # steps
    accessModes: [ReadWriteOnce]  # steps
    annotations: {}  # at once
  resources:
    requests:
      cpu: 50m  # at once
      memory: 128Mi  # at once
    limits:
      memory: 512Mi  # at once
  podAnnotations: {}  # at once
  podLabels: {}  # at once
  nodeSelector: {}  # at once
  tolerations: []  # at once
  affinity: {}  # at once

backupEncryption:
  # Secret with a key file from `kuberaft snapshot keygen`, used to encrypt backups and the archive, and to decrypt them
  # for checks and restores; empty disables encryption
  secretName: ""  # steps
  # Name of that file in the Secret
  key: key  # steps

restore:
  # Backup to restore into a new cluster: its object store URL, or the URL of a path to use the newest backup there and
  # the archived log after it. Ignored if a cluster has already been formed
  url: ""  # steps
  # Claim with an archive or backups to restore instead, such as that of an uninstalled release. A Job restores it once, and
  # only if no member has data
  claim: ""  # steps
  # Revision at which to stop replaying the archive; empty replays all of it. Quote a number of more than 15 digits
  toRevision: ""  # rollout
  # Time at which to stop instead, for example "2026-01-31T12:00:00Z"
  toTime: ""  # rollout
  # Timeline to restore if the cluster was rolled back, as `kuberaft snapshot list` shows it; empty chooses by the target
  timeline: ""  # rollout
  # Restore the last reachable state, instead of failing, if toTime is beyond the archive's end, or the end is damaged or
  # lies after a gap
  acceptEnd: false  # rollout
  # ID of the cluster to restore, in quotes, if the path holds backups of several clusters
  cluster: ""  # rollout
  # As in backup.objectStore
  secretName: ""  # rollout
  env: {}  # rollout
  # Extra environment variables for the restore init container, as in a container's `env`
  extraEnv: []  # rollout
  # Extra volumes for the member pods, for example with a private CA or a key file. They must exist as long as they are
  # listed here
  extraVolumes: []  # rollout
  # Extra volume mounts for the restore init container only
  extraVolumeMounts: []  # rollout

follow:
  # Client URLs of an etcd or kuberaft, for example [https://etcd.example.org:2379]. A new cluster copies this source and
  # follows it until `kuberaft follow promote` (docs/live-migration.md). An existing cluster can follow only after it was fenced
  endpoints: []  # steps
  tls:
    # Secret with the ca.crt that verifies the source; empty uses the system's CAs
    secretName: ""  # rollout
    # Present tls.crt and tls.key of that Secret to the source
    clientCertificate: false  # rollout
    # Name to expect in the source's certificates; defaults to the host of each URL
    serverName: ""  # rollout
  # User with the root role at the source
  user: ""  # rollout
  passwordSecret:
    # Secret with that user's password
    name: ""  # rollout
    key: password  # rollout
  peerSecret:
    # Secret with the peer secret of a kuberaft source, instead of a user
    name: ""  # rollout
    key: secret  # rollout
  # Time between comparisons of the hashes, each of which makes a member of the source read all its data; by default 5m for each 64 MiB
  verifyInterval: ""  # rollout

recover:
  # ID of a cluster that has permanently lost its quorum. A Job recovers it once, from the volume with the latest log,
  # and deletes the other volumes. Remove this value afterwards
  cluster: ""  # at once

repairJob:
  # When to run a Job that replaces the outdated pods of a release without a leader: on each Helm `upgrade`, `always`
  # (for tools that only render the chart), or `never`. It uses the resources of `waitJob`
  mode: upgrade  # at once

waitJob:
  # Add a hook that makes `helm install` and `helm upgrade` wait until all pods are updated and ready, or fail. null
  # waits only when a parent chart installs this one, and not for a restore or a secondary
  enabled: null  # at once
  # How long to wait, plus `upgrade.minReadySeconds` for each pod but the last. Keep the sum below Helm's own --timeout,
  # which defaults to 5 minutes
  timeoutSeconds: 270  # at once
  resources:
    requests:
      cpu: 10m  # at once
      memory: 32Mi  # at once
    limits:
      memory: 128Mi  # at once

testPod:
  # Resources of each container in the `helm test` pod
  resources:
    requests:
      cpu: 10m  # at once
      memory: 32Mi  # at once
    limits:
      memory: 128Mi  # at once
