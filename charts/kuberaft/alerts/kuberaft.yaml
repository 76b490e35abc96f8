# Alerts on a cluster. Words in capitals are filled in by the template. It also replaces each number that has a name in a
# comment behind it: with that value of metrics.prometheusRule.thresholds, or with the memory limit.
# Releases may share a Prometheus, so every selector names this release's objects, and every alert has its labels. Members
# are selected by `service`, which any ServiceMonitor sets; only the chart's own sets `release`.
# Kubernetes clusters may share it too, so rules group by the optional label `cluster`. With metrics.cluster, the template adds
# it to every selector and to the labels, which the rules on absent series need.
# With dual stack, a pod may be scraped at two addresses, so counts and sums first merge the series that differ only in `instance`.
groups:
  - name: kuberaft
    rules:
      # If all members are gone, none of their own metrics shows it.
      - alert: KuberaftAllMembersDown
        expr: |
          absent(up{namespace="NAMESPACE", service="FULLNAME-peers"} == 1)
            unless on () kube_statefulset_replicas{namespace="NAMESPACE", statefulset="FULLNAME"} == 0
        for: 1m
        labels: { severity: critical, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: No member of NAMESPACE/FULLNAME answers Prometheus
          description: Either all members are down, or Prometheus reaches none of them. It stays silent while the StatefulSet is scaled to 0.
          runbook_url: RUNBOOKS/all-members-down.md
      - alert: KuberaftNotScraped
        expr: |
          max(kube_statefulset_status_replicas_ready{namespace="NAMESPACE", statefulset="FULLNAME"})
            > (count(group by (pod) (up{namespace="NAMESPACE", service="FULLNAME-peers"} == 1)) or vector(0))
        for: 10m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: Prometheus reaches fewer members of NAMESPACE/FULLNAME than are ready
          description: The other alerts see nothing of the members that are not scraped.
          runbook_url: RUNBOOKS/not-scraped.md
      - alert: KuberaftNoLeader
        expr: max by (cluster, namespace, release) (kuberaft_raft_has_leader{namespace="NAMESPACE", service="FULLNAME-peers"}) == 0
        for: 30s
        labels: { severity: critical, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: No member of {{ $labels.namespace }}/{{ $labels.release }} knows a leader
          description: Writes and consistent reads are refused until a majority of the voters can reach each other.
          runbook_url: RUNBOOKS/no-leader.md
      - alert: KuberaftFailureToleranceZero
        expr: |
          max by (cluster, namespace, release) (kuberaft_raft_failure_tolerance{namespace="NAMESPACE", service="FULLNAME-peers"}
              and on (cluster, namespace, release, instance) kuberaft_raft_is_leader{namespace="NAMESPACE", service="FULLNAME-peers"} == 1) == 0
            and max by (cluster, namespace, release) (kuberaft_raft_voters{namespace="NAMESPACE", service="FULLNAME-peers"}) > 1
        for: 2m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: One more lost member stops {{ $labels.namespace }}/{{ $labels.release }}
          description: As many voters are away as may be. The next loss leaves no majority.
          runbook_url: RUNBOOKS/failure-tolerance-zero.md
      - alert: KuberaftLeaderChangesOften
        # Every member reports the cluster's count, so it outlives the pods. If it is younger than the window, its lowest value
        # is the base.
        expr: |
          sum by (cluster, namespace, release) (
            max by (cluster, namespace, release, cause) (kuberaft_cluster_elections_total{namespace="NAMESPACE", service="FULLNAME-peers"})
              - (max by (cluster, namespace, release, cause) (max_over_time(kuberaft_cluster_elections_total{namespace="NAMESPACE", service="FULLNAME-peers"}[5m] offset 15m))
                or min by (cluster, namespace, release, cause) (min_over_time(kuberaft_cluster_elections_total{namespace="NAMESPACE", service="FULLNAME-peers"}[15m])))
          ) > 4 # leaderChanges
        for: 5m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: The leader of {{ $labels.namespace }}/{{ $labels.release }} changed {{ $value | printf "%.0f" }} times in 15 minutes
          description: Each change costs a moment without writes. Disks or the network are too slow for the election timeout, or members restart.
          runbook_url: RUNBOOKS/leader-changes-often.md
      - alert: KuberaftMemberDown
        expr: |
          max by (cluster, namespace, release) (kuberaft_raft_voters{namespace="NAMESPACE", service="FULLNAME-peers"})
            + max by (cluster, namespace, release) (kuberaft_raft_learners{namespace="NAMESPACE", service="FULLNAME-peers"})
            - count by (cluster, namespace, release) (group by (cluster, namespace, release, pod) (kuberaft_raft_has_leader{namespace="NAMESPACE", service="FULLNAME-peers"} == 1)) > 0
        for: 3m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: '{{ $value }} member(s) of {{ $labels.namespace }}/{{ $labels.release }} do not follow a leader'
          description: Counted against the cluster's own configuration, so a pod that is gone counts, too.
          runbook_url: RUNBOOKS/member-down.md
      - alert: KuberaftSlowFlush
        expr: |
          histogram_quantile(0.99, sum by (cluster, namespace, release, pod, le) (
            rate(kuberaft_storage_flush_duration_seconds_bucket{namespace="NAMESPACE", service="FULLNAME-peers"}[5m]))) > 0.1 # flushSeconds
        for: 10m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: Flushes of {{ $labels.namespace }}/{{ $labels.pod }} take {{ $value | humanizeDuration }} (p99)
          description: Every write waits for a majority's flush. A disk this slow delays writes, and elections when it gets worse.
          runbook_url: RUNBOOKS/slow-flush.md
      - alert: KuberaftSlowPeer
        expr: max by (cluster, namespace, release, peer) (kuberaft_raft_peer_rtt_seconds{namespace="NAMESPACE", service="FULLNAME-peers"}) > 0.1 # peerSeconds
        for: 10m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: The leader of {{ $labels.namespace }}/{{ $labels.release }} waits {{ $value | humanizeDuration }} for {{ $labels.peer }}
          description: A heartbeat takes a third of the election timeout or more to be answered.
          runbook_url: RUNBOOKS/slow-peer.md
      - alert: KuberaftMemberSick
        # Any member's report counts, because the sick one may not be scraped. The range bridges its good moments.
        expr: |
          max by (cluster, namespace, release, subject, code, summary) (max_over_time(kuberaft_health_finding{namespace="NAMESPACE", service="FULLNAME-peers",
            code=~"(log|reads|checkpoint)_stalled|slow_(cpu|disk|network)"}[1m]))
        for: 3m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: '{{ $labels.summary }}'
          description: The other members of {{ $labels.namespace }}/{{ $labels.release }} take over its work if they can, but it needs a repair before another one fails.
          runbook_url: RUNBOOKS/member-sick.md
      - alert: KuberaftApplyStalled
        expr: |
          max by (cluster, namespace, release, pod) (kuberaft_raft_commit_index{namespace="NAMESPACE", service="FULLNAME-peers"}
              - kuberaft_raft_applied_index{namespace="NAMESPACE", service="FULLNAME-peers"}) > 1000
            and max by (cluster, namespace, release, pod) (delta(kuberaft_raft_applied_index{namespace="NAMESPACE", service="FULLNAME-peers"}[2m])) == 0
        for: 2m
        labels: { severity: critical, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} no longer applies what is committed'
          description: '{{ $value }} committed entries wait and none was applied for two minutes. Reads there are old or refused.'
          runbook_url: RUNBOOKS/apply-stalled.md
      # A member reports no indexes until it has caught up after its start.
      - alert: KuberaftApplyStalled
        expr: |
          max by (cluster, namespace, release, pod) (increase(kuberaft_raft_apply_duration_seconds_count{namespace="NAMESPACE", service="FULLNAME-peers"}[2m]) == 0
            and ignoring (queue) kuberaft_queue_length{namespace="NAMESPACE", service="FULLNAME-peers", queue="apply"} > 0
            unless kuberaft_raft_applied_index{namespace="NAMESPACE", service="FULLNAME-peers"}
            unless etcd_server_snapshot_apply_in_progress_total{namespace="NAMESPACE", service="FULLNAME-peers"} == 1)
        for: 2m
        labels: { severity: critical, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} no longer applies what is committed'
          description: It has not caught up since its start, and has applied nothing for two minutes.
          runbook_url: RUNBOOKS/apply-stalled.md
      - alert: KuberaftLearnerStuck
        expr: |
          max by (cluster, namespace, release) (kuberaft_raft_learners{namespace="NAMESPACE", service="FULLNAME-peers"}
            and on (cluster, namespace, release, instance) kuberaft_raft_is_leader{namespace="NAMESPACE", service="FULLNAME-peers"} == 1) > 0
        for: 15m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: A learner of {{ $labels.namespace }}/{{ $labels.release }} has not become a voter for 15 minutes
          description: It is not caught up or not steady, so it does not count for majorities.
          runbook_url: RUNBOOKS/learner-stuck.md
      - alert: KuberaftProposalsFailing
        expr: |
          sum by (cluster, namespace, release, reason) (max without (instance) (
            rate(kuberaft_raft_proposals_failed_total{namespace="NAMESPACE", service="FULLNAME-peers"}[5m]))) > 1 # failuresPerSecond
        for: 5m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: '{{ $value | humanize }} writes/s of {{ $labels.namespace }}/{{ $labels.release }} fail: {{ $labels.reason }}'
          description: Clients get 429, 503 or 504. The reason says whether load, a missing majority or leader changes are behind it.
          runbook_url: RUNBOOKS/proposals-failing.md
      # Each API by itself, so that a busy one does not hide the other. A client that times out often cancels its call, which is
      # normal only while it waits for a lock. Calls of the JSON gateway count as gRPC.
      - alert: KuberaftRequestsFailing
        expr: |
          (label_replace(
            sum by (cluster, namespace, release) (max without (instance) (rate(grpc_server_handled_total{namespace="NAMESPACE", service="FULLNAME-peers", grpc_type="unary", grpc_method!~"Lock|Campaign",
                grpc_code=~"Canceled|DataLoss|DeadlineExceeded|Internal|ResourceExhausted|Unavailable"}[5m])))
              / sum by (cluster, namespace, release) (max without (instance) (rate(grpc_server_handled_total{namespace="NAMESPACE", service="FULLNAME-peers", grpc_type="unary"}[5m]))),
            "api", "etcd", "", "")
          or label_replace(
            sum by (cluster, namespace, release) (max without (instance) (rate(kuberaft_http_requests_total{namespace="NAMESPACE", service="FULLNAME-peers", route!~"/livez|/readyz|/health|/metrics|/v3/.*",
                code=~"429|499|5.."}[5m])))
              / sum by (cluster, namespace, release) (max without (instance) (rate(kuberaft_http_requests_total{namespace="NAMESPACE", service="FULLNAME-peers", route!~"/livez|/readyz|/health|/metrics|/v3/.*"}[5m]))),
            "api", "HTTP", "", "")
          ) > 0.05
        for: 5m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: '{{ $value | humanizePercentage }} of the {{ $labels.api }} requests to {{ $labels.namespace }}/{{ $labels.release }} fail'
          description: Reads or writes time out, or the cluster cannot serve them.
          runbook_url: RUNBOOKS/requests-failing.md
      - alert: KuberaftDiskFilling
        expr: |
          max without (instance) (predict_linear(kubelet_volume_stats_available_bytes{namespace="NAMESPACE", persistentvolumeclaim=~"data-FULLNAME-[0-9]+"}[1h], 6 * 3600) < 0
            and on (cluster, namespace, persistentvolumeclaim) kubelet_volume_stats_available_bytes{namespace="NAMESPACE", persistentvolumeclaim=~"data-FULLNAME-[0-9]+"}
              / kubelet_volume_stats_capacity_bytes{namespace="NAMESPACE", persistentvolumeclaim=~"data-FULLNAME-[0-9]+"} < 0.4)
        for: 15m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: Volume {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} is full in less than six hours
          description: Below its reserve a member takes no new data; with a majority of members there, only deletes and compactions are accepted.
          runbook_url: RUNBOOKS/disk-filling.md
      # Local volumes have no statistics at the kubelet, and a disk that is full already shows no trend.
      - alert: KuberaftDiskLow
        expr: |
          min by (cluster, namespace, release, pod) (
            clamp_min(kuberaft_storage_free_bytes{namespace="NAMESPACE", service="FULLNAME-peers"}
              - kuberaft_storage_held_bytes{namespace="NAMESPACE", service="FULLNAME-peers"}, 0))
            < 1024 * 1024 * 512 # diskFreeMiB
        for: 5m
        labels: { severity: critical, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: The disk of {{ $labels.namespace }}/{{ $labels.pod }} has {{ $value | humanize1024 }}B left
          description: Below its reserve a member takes no new data; with a majority of members there, only deletes and compactions are accepted.
          runbook_url: RUNBOOKS/disk-low.md
      - alert: KuberaftMemoryHigh
        expr: |
          max by (cluster, namespace, release, pod) (process_resident_memory_bytes{namespace="NAMESPACE", service="FULLNAME-peers"})
            / 1073741824 # memoryLimitBytes
            > 0.85 # memoryRatio
        for: 5m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} uses {{ $value | humanizePercentage }} of its memory limit'
          description: At the limit the kernel kills the member. All members hold the same data, so they may reach it together.
          runbook_url: RUNBOOKS/memory-high.md
      - alert: KuberaftNearQuota
        expr: |
          max by (cluster, namespace, release) (kuberaft_kv_bytes{namespace="NAMESPACE", service="FULLNAME-peers"}
            / kuberaft_kv_quota_bytes{namespace="NAMESPACE", service="FULLNAME-peers"}) > 0.8 # quotaRatio
        for: 5m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: The keys of {{ $labels.namespace }}/{{ $labels.release }} take {{ $value | humanizePercentage }} of their quota
          description: At 100% puts are refused with no_space until a tenth of the quota is free again.
          runbook_url: RUNBOOKS/near-quota.md
      - alert: KuberaftNearMemoryQuota
        expr: |
          max by (cluster, namespace, release) (kuberaft_kv_memory_bytes{namespace="NAMESPACE", service="FULLNAME-peers"}
            / (kuberaft_kv_memory_quota_bytes{namespace="NAMESPACE", service="FULLNAME-peers"} > 0)) > 0.8 # quotaRatio
        for: 5m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: The keys of {{ $labels.namespace }}/{{ $labels.release }} take {{ $value | humanizePercentage }} of their memory quota
          description: At 100% puts are refused with no_space until a tenth of the quota is free again.
          runbook_url: RUNBOOKS/near-quota.md
      # One alert for each tenant, by the fuller of its two limits. `or` ignores a metric's name, so a label keeps the two apart.
      - alert: KuberaftTenantNearQuota
        expr: |
          max by (cluster, namespace, release, quota) (
            label_replace(kuberaft_tenant_bytes{namespace="NAMESPACE", service="FULLNAME-peers"}
              / (kuberaft_tenant_max_bytes{namespace="NAMESPACE", service="FULLNAME-peers"} > 0), "limit", "bytes", "", "")
            or kuberaft_tenant_keys{namespace="NAMESPACE", service="FULLNAME-peers"}
              / (kuberaft_tenant_max_keys{namespace="NAMESPACE", service="FULLNAME-peers"} > 0)) > 0.8 # quotaRatio
        for: 5m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: Tenant {{ $labels.quota }} of {{ $labels.namespace }}/{{ $labels.release }} uses {{ $value | humanizePercentage }} of its quota
          description: A write that would exceed its limit on bytes or on keys is refused with no_space. Other tenants are not affected.
          runbook_url: RUNBOOKS/tenant-quota.md
      # A tenant with large values is full long before its usage shows it. The counter does not name the tenant. `for` outlasts
      # the window, so a single oversized write, whose client has got the reason, stays silent.
      - alert: KuberaftTenantRefused
        expr: |
          sum by (cluster, namespace, release) (max without (instance) (
            rate(kuberaft_auth_refusals_total{namespace="NAMESPACE", service="FULLNAME-peers", reason="over_quota"}[5m]))) > 0
        for: 15m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.release }} keeps refusing the writes of a tenant'
          description: They would exceed a tenant's quota, or what one user may hold. Large values can do that at any usage.
          runbook_url: RUNBOOKS/tenant-quota.md
      - alert: KuberaftHistoryCutShort
        expr: max by (cluster, namespace, release, cause) (increase(kuberaft_kv_history_cuts_total{namespace="NAMESPACE", service="FULLNAME-peers"}[15m])) > 0
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: The history of {{ $labels.namespace }}/{{ $labels.release }} was cut short by its {{ $labels.cause }}
          description: Reads at revisions within the retention fail with compacted, and slow watchers must list their keys again.
          runbook_url: RUNBOOKS/history-cut-short.md
      - alert: KuberaftAccessNotApplied
        expr: max by (cluster, namespace, release) (kuberaft_auth_declaration_failing{namespace="NAMESPACE", service="FULLNAME-peers"}) > 0
        for: 5m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: The declared access of {{ $labels.namespace }}/{{ $labels.release }} is not applied
          description: The previous users and roles stay in force, so a revocation may not have taken effect.
          runbook_url: RUNBOOKS/access-not-applied.md
      - alert: KuberaftStateDiffers
        expr: max by (cluster, namespace, release, pod) (kuberaft_raft_differing_members{namespace="NAMESPACE", service="FULLNAME-peers"}) > 0
        for: 15s
        labels: { severity: critical, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: The state of {{ $labels.namespace }}/{{ $labels.pod }} differs from that of {{ $value }} member(s)
          description: After the same log entry two members hold different data. A member that differs from a majority stops itself; without one, all continue.
          runbook_url: RUNBOOKS/state-differs.md
      - alert: KuberaftLogDamaged
        expr: max by (cluster, namespace, release, pod) (kuberaft_storage_damaged_segments{namespace="NAMESPACE", service="FULLNAME-peers"}) > 0
        for: 1m
        labels: { severity: critical, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: The disk of {{ $labels.namespace }}/{{ $labels.pod }} changed {{ $value }} file(s) of its log
          description: The member has not repaired that yet, and serves from its memory.
          runbook_url: RUNBOOKS/log-damaged.md
      - alert: KuberaftValueDamaged
        # The counter includes repaired damage, so it only stands in for members that lack the gauge.
        expr: |
          (
            max by (cluster, namespace, release, pod) (kuberaft_storage_damaged_values{namespace="NAMESPACE", service="FULLNAME-peers"})
            or max by (cluster, namespace, release, pod) (kuberaft_storage_value_read_failures_total{namespace="NAMESPACE", service="FULLNAME-peers"})
          ) > 0
        for: 1m
        labels: { severity: critical, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} cannot read a value from its disk'
          description: The member has not repaired it yet. Reads of that value and backups fail unless another member supplies it.
          runbook_url: RUNBOOKS/value-damaged.md
      - alert: KuberaftClusterIdMismatch
        expr: count by (cluster, namespace, release) (count by (cluster, namespace, release, cluster_id) (kuberaft_cluster_info{namespace="NAMESPACE", service="FULLNAME-peers"})) > 1
        for: 1m
        labels: { severity: critical, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: Members of {{ $labels.namespace }}/{{ $labels.release }} belong to {{ $value }} clusters
          description: A volume of another cluster is mounted somewhere. Nothing is shared between the two, but one of them lacks members.
          runbook_url: RUNBOOKS/cluster-id-mismatch.md
      # A pod that is refused at its start ends before it shows anything: seen through kube-state-metrics, by its exit code.
      - alert: KuberaftClusterIdMismatch
        expr: |
          max by (cluster, namespace, pod) (kube_pod_container_status_last_terminated_exitcode{namespace="NAMESPACE", pod=~"FULLNAME-[0-9]+", container="kuberaft"}) == 5
            unless on (cluster, namespace, pod) kube_pod_status_ready{namespace="NAMESPACE", pod=~"FULLNAME-[0-9]+", condition="true"} == 1
        for: 1m
        labels: { severity: critical, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} is refused: its volume is not of this cluster and pod'
          description: It ends with exit code 5 each time it starts. Its log and an Event say what its volume is of. The others continue without it.
          runbook_url: RUNBOOKS/cluster-id-mismatch.md
      - alert: KuberaftMajorityOnOneNode
        expr: max by (cluster, namespace, release) (kuberaft_kube_majority_on_one_node{namespace="NAMESPACE", service="FULLNAME-peers"}) == 1
        for: 15m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: A majority of {{ $labels.namespace }}/{{ $labels.release }} runs on one Kubernetes node
          description: The loss of that node stops writes until it is back, whatever the number of members.
          runbook_url: RUNBOOKS/majority-on-one-node.md
      - alert: KuberaftEvenVoters
        expr: |
          max by (cluster, namespace, release) (kuberaft_raft_voters{namespace="NAMESPACE", service="FULLNAME-peers"}) > 0
            and max by (cluster, namespace, release) (kuberaft_raft_voters{namespace="NAMESPACE", service="FULLNAME-peers"}) % 2 == 0
        for: 1h
        labels: { severity: info, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.release }} has {{ $value }} voters, an even number'
          description: It survives no more failures than with one voter less, and each write waits for more of them.
          runbook_url: RUNBOOKS/even-voters.md
      - alert: KuberaftCertificateExpiry
        # Certificates that members make of their secret last for 24 hours, and are replaced after 12.
        expr: |
          min by (cluster, namespace, release, pod, use) (kuberaft_tls_certificate_expiry_seconds{namespace="NAMESPACE", service="FULLNAME-peers", use!="peer_secret"})
              - time() < 86400 * 7 # certificateDays
            or min by (cluster, namespace, release, pod, use) (kuberaft_tls_certificate_expiry_seconds{namespace="NAMESPACE", service="FULLNAME-peers", use="peer_secret"})
              - time() < 6 * 3600
        for: 1h
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: The {{ $labels.use }} certificate of {{ $labels.namespace }}/{{ $labels.pod }} ends in {{ $value | humanizeDuration }}
          description: Once it has ended, no new connection to or from that member is accepted.
          runbook_url: RUNBOOKS/certificate-expiry.md
      - alert: KuberaftFollowStopped
        expr: max by (cluster, namespace, release) (kuberaft_follow_has_problem{namespace="NAMESPACE", service="FULLNAME-peers"}) > 0
        for: 2m
        labels: { severity: critical, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: The cluster {{ $labels.namespace }}/{{ $labels.release }} cannot follow its source
          description: Its data is getting stale, and its linearizable reads and forwarded writes may fail.
          runbook_url: RUNBOOKS/follow-stopped.md
      - alert: KuberaftFollowLagging
        expr: |
          max by (cluster, namespace, release) (kuberaft_follow_lag_seconds{namespace="NAMESPACE", service="FULLNAME-peers"}) > 30 # followLagSeconds
            unless max by (cluster, namespace, release) (kuberaft_follow_has_problem{namespace="NAMESPACE", service="FULLNAME-peers"}) > 0
        for: 5m
        labels: { severity: warning, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: The cluster {{ $labels.namespace }}/{{ $labels.release }} is {{ $value | humanizeDuration }} behind its source
          description: A forced promotion would lose the writes of that time.
          runbook_url: RUNBOOKS/follow-lagging.md
      - alert: KuberaftPromotionStuck
        expr: max by (cluster, namespace, release) (kuberaft_follow_phase{namespace="NAMESPACE", service="FULLNAME-peers", phase=~"promoting|aborting"}) > 0
        for: 2m
        labels: { severity: critical, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: The promotion of {{ $labels.namespace }}/{{ $labels.release }} does not finish
          description: If its source is already fenced, neither cluster takes writes.
          runbook_url: RUNBOOKS/promotion-stuck.md
      - alert: KuberaftFenced
        expr: max by (cluster, namespace, release) (kuberaft_follow_phase{namespace="NAMESPACE", service="FULLNAME-peers", phase="fenced"}) > 0
        for: 2m
        labels: { severity: critical, namespace: "NAMESPACE", release: "RELEASE" }
        annotations:
          summary: The cluster {{ $labels.namespace }}/{{ $labels.release }} is fenced
          description: It refuses all writes. If a standby has taken over, its reads are stale.
          runbook_url: RUNBOOKS/fenced.md
