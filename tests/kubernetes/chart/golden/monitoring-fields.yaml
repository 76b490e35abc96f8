added:
  PrometheusRule *:
    apiVersion: monitoring.coreos.com/v1
    kind: PrometheusRule
    metadata:
      name: kv-kuberaft
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
    spec:
      groups:
      - name: kuberaft
        rules:
        - alert: KuberaftAllMembersDown
          annotations:
            description: Either all members are down, or Prometheus reaches none of them. It stays silent while the StatefulSet
              is scaled to 0.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/down.md#there-is-no-leader
            summary: No member of default/kv-kuberaft answers Prometheus
          expr: "absent(up{namespace=\"default\", service=\"kv-kuberaft-peers\"} == 1)\n  unless on () kube_statefulset_replicas{namespace=\"\
            default\", statefulset=\"kv-kuberaft\"} == 0\n"
          for: 1m
          labels:
            namespace: default
            release: kv
            severity: critical
        - alert: KuberaftNotScraped
          annotations:
            description: The other alerts see nothing of the members that are not scraped.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/troubleshooting.md#members-are-not-scraped
            summary: Prometheus reaches fewer members of default/kv-kuberaft than are ready
          expr: "max(kube_statefulset_status_replicas_ready{namespace=\"default\", statefulset=\"kv-kuberaft\"})\n  > (count(group\
            \ by (pod) (up{namespace=\"default\", service=\"kv-kuberaft-peers\"} == 1)) or vector(0))\n"
          for: 10m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftNoLeader
          annotations:
            description: Writes and consistent reads are refused until a majority of the voters can reach each other.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/down.md#there-is-no-leader
            summary: No member of {{ $labels.namespace }}/{{ $labels.release }} knows a leader
          expr: max by (cluster, namespace, release) (kuberaft_raft_has_leader{namespace="default", service="kv-kuberaft-peers"})
            == 0
          for: 30s
          labels:
            namespace: default
            release: kv
            severity: critical
        - alert: KuberaftFailureToleranceZero
          annotations:
            description: As many voters are away as may be. The next loss leaves no majority.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/down.md#a-member-is-down
            summary: One more lost member stops {{ $labels.namespace }}/{{ $labels.release }}
          expr: "max by (cluster, namespace, release) (kuberaft_raft_failure_tolerance{namespace=\"default\", service=\"kv-kuberaft-peers\"\
            }\n    and on (cluster, namespace, release, instance) kuberaft_raft_is_leader{namespace=\"default\", service=\"\
            kv-kuberaft-peers\"} == 1) == 0\n  and max by (cluster, namespace, release) (kuberaft_raft_voters{namespace=\"\
            default\", service=\"kv-kuberaft-peers\"}) > 1\n"
          for: 2m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftLeaderChangesOften
          annotations:
            description: Each change costs a moment without writes. Disks or the network are too slow for the election timeout,
              or members restart.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/sick.md#the-leader-changes-often
            summary: The leader of {{ $labels.namespace }}/{{ $labels.release }} changed {{ $value | printf "%.0f" }} times
              in 15 minutes
          expr: "sum by (cluster, namespace, release) (\n  max by (cluster, namespace, release, cause) (kuberaft_cluster_elections_total{namespace=\"\
            default\", service=\"kv-kuberaft-peers\"})\n    - (max by (cluster, namespace, release, cause) (max_over_time(kuberaft_cluster_elections_total{namespace=\"\
            default\", service=\"kv-kuberaft-peers\"}[5m] offset 15m))\n      or min by (cluster, namespace, release, cause)\
            \ (min_over_time(kuberaft_cluster_elections_total{namespace=\"default\", service=\"kv-kuberaft-peers\"}[15m])))\n\
            ) > 4 # leaderChanges\n"
          for: 5m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftMemberDown
          annotations:
            description: Counted against the cluster's own configuration, so a pod that is gone counts, too.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/down.md#a-member-is-down
            summary: '{{ $value }} member(s) of {{ $labels.namespace }}/{{ $labels.release }} do not follow a leader'
          expr: "max by (cluster, namespace, release) (kuberaft_raft_voters{namespace=\"default\", service=\"kv-kuberaft-peers\"\
            })\n  + max by (cluster, namespace, release) (kuberaft_raft_learners{namespace=\"default\", service=\"kv-kuberaft-peers\"\
            })\n  - count by (cluster, namespace, release) (group by (cluster, namespace, release, pod) (kuberaft_raft_has_leader{namespace=\"\
            default\", service=\"kv-kuberaft-peers\"} == 1)) > 0\n"
          for: 3m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftSlowFlush
          annotations:
            description: Every write waits for a majority's flush. A disk this slow delays writes, and elections when it gets
              worse.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/sick.md#flushes-are-slow
            summary: Flushes of {{ $labels.namespace }}/{{ $labels.pod }} take {{ $value | humanizeDuration }} (p99)
          expr: "histogram_quantile(0.99, sum by (cluster, namespace, release, pod, le) (\n  rate(kuberaft_storage_flush_duration_seconds_bucket{namespace=\"\
            default\", service=\"kv-kuberaft-peers\"}[5m]))) > 0.1 # flushSeconds\n"
          for: 10m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftSlowPeer
          annotations:
            description: A heartbeat takes a third of the election timeout or more to be answered.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/sick.md#a-link-is-slow-or-down
            summary: The leader of {{ $labels.namespace }}/{{ $labels.release }} waits {{ $value | humanizeDuration }} for
              {{ $labels.peer }}
          expr: max by (cluster, namespace, release, peer) (kuberaft_raft_peer_rtt_seconds{namespace="default", service="kv-kuberaft-peers"})
            > 0.1
          for: 10m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftMemberSick
          annotations:
            description: The other members of {{ $labels.namespace }}/{{ $labels.release }} take over its work if they can,
              but it needs a repair before another one fails.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/sick.md#a-member-is-sick
            summary: '{{ $labels.summary }}'
          expr: "max by (cluster, namespace, release, subject, code, summary) (max_over_time(kuberaft_health_finding{namespace=\"\
            default\", service=\"kv-kuberaft-peers\",\n  code=~\"(log|reads|checkpoint)_stalled|slow_(cpu|disk|network)\"\
            }[1m]))\n"
          for: 3m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftApplyStalled
          annotations:
            description: '{{ $value }} committed entries wait and none was applied for two minutes. Reads there are old or
              refused.'
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/down.md#a-member-has-stopped-applying
            summary: '{{ $labels.namespace }}/{{ $labels.pod }} no longer applies what is committed'
          expr: "max by (cluster, namespace, release, pod) (kuberaft_raft_commit_index{namespace=\"default\", service=\"kv-kuberaft-peers\"\
            }\n    - kuberaft_raft_applied_index{namespace=\"default\", service=\"kv-kuberaft-peers\"}) > 1000\n  and max\
            \ by (cluster, namespace, release, pod) (delta(kuberaft_raft_applied_index{namespace=\"default\", service=\"kv-kuberaft-peers\"\
            }[2m])) == 0\n"
          for: 2m
          labels:
            namespace: default
            release: kv
            severity: critical
        - alert: KuberaftApplyStalled
          annotations:
            description: It has not caught up since its start, and has applied nothing for two minutes.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/down.md#a-member-has-stopped-applying
            summary: '{{ $labels.namespace }}/{{ $labels.pod }} no longer applies what is committed'
          expr: "max by (cluster, namespace, release, pod) (increase(kuberaft_raft_apply_duration_seconds_count{namespace=\"\
            default\", service=\"kv-kuberaft-peers\"}[2m]) == 0\n  and ignoring (queue) kuberaft_queue_length{namespace=\"\
            default\", service=\"kv-kuberaft-peers\", queue=\"apply\"} > 0\n  unless kuberaft_raft_applied_index{namespace=\"\
            default\", service=\"kv-kuberaft-peers\"}\n  unless etcd_server_snapshot_apply_in_progress_total{namespace=\"\
            default\", service=\"kv-kuberaft-peers\"} == 1)\n"
          for: 2m
          labels:
            namespace: default
            release: kv
            severity: critical
        - alert: KuberaftLearnerStuck
          annotations:
            description: It is not caught up or not steady, so it does not count for majorities.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/down.md#a-learner-is-not-promoted
            summary: A learner of {{ $labels.namespace }}/{{ $labels.release }} has not become a voter for 15 minutes
          expr: "max by (cluster, namespace, release) (kuberaft_raft_learners{namespace=\"default\", service=\"kv-kuberaft-peers\"\
            }\n  and on (cluster, namespace, release, instance) kuberaft_raft_is_leader{namespace=\"default\", service=\"\
            kv-kuberaft-peers\"} == 1) > 0\n"
          for: 15m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftProposalsFailing
          annotations:
            description: Clients get 429, 503 or 504. The reason says whether load, a missing majority or leader changes are
              behind it.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/troubleshooting.md#requests-fail
            summary: '{{ $value | humanize }} writes/s of {{ $labels.namespace }}/{{ $labels.release }} fail: {{ $labels.reason
              }}'
          expr: "sum by (cluster, namespace, release, reason) (max without (instance) (\n  rate(kuberaft_raft_proposals_failed_total{namespace=\"\
            default\", service=\"kv-kuberaft-peers\"}[5m]))) > 1 # failuresPerSecond\n"
          for: 5m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftRequestsFailing
          annotations:
            description: Reads or writes time out, or the cluster cannot serve them.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/troubleshooting.md#requests-fail
            summary: '{{ $value | humanizePercentage }} of the {{ $labels.api }} requests to {{ $labels.namespace }}/{{ $labels.release
              }} fail'
          expr: "(label_replace(\n  sum by (cluster, namespace, release) (max without (instance) (rate(grpc_server_handled_total{namespace=\"\
            default\", service=\"kv-kuberaft-peers\", grpc_type=\"unary\", grpc_method!~\"Lock|Campaign\",\n      grpc_code=~\"\
            Canceled|DataLoss|DeadlineExceeded|Internal|ResourceExhausted|Unavailable\"}[5m])))\n    / sum by (cluster, namespace,\
            \ release) (max without (instance) (rate(grpc_server_handled_total{namespace=\"default\", service=\"kv-kuberaft-peers\"\
            , grpc_type=\"unary\"}[5m]))),\n  \"api\", \"etcd\", \"\", \"\")\nor label_replace(\n  sum by (cluster, namespace,\
            \ release) (max without (instance) (rate(kuberaft_http_requests_total{namespace=\"default\", service=\"kv-kuberaft-peers\"\
            , route!~\"/livez|/readyz|/health|/metrics|/v3/.*\",\n      code=~\"429|499|5..\"}[5m])))\n    / sum by (cluster,\
            \ namespace, release) (max without (instance) (rate(kuberaft_http_requests_total{namespace=\"default\", service=\"\
            kv-kuberaft-peers\", route!~\"/livez|/readyz|/health|/metrics|/v3/.*\"}[5m]))),\n  \"api\", \"HTTP\", \"\", \"\
            \")\n) > 0.05\n"
          for: 5m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftDiskFilling
          annotations:
            description: Below its reserve a member takes no new data; with a majority of members there, only deletes and
              compactions are accepted.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/full.md#a-disk-is-filling-up
            summary: Volume {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} is full in less than six hours
          expr: "max without (instance) (predict_linear(kubelet_volume_stats_available_bytes{namespace=\"default\", persistentvolumeclaim=~\"\
            data-kv-kuberaft-[0-9]+\"}[1h], 6 * 3600) < 0\n  and on (cluster, namespace, persistentvolumeclaim) kubelet_volume_stats_available_bytes{namespace=\"\
            default\", persistentvolumeclaim=~\"data-kv-kuberaft-[0-9]+\"}\n    / kubelet_volume_stats_capacity_bytes{namespace=\"\
            default\", persistentvolumeclaim=~\"data-kv-kuberaft-[0-9]+\"} < 0.4)\n"
          for: 15m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftDiskLow
          annotations:
            description: Below its reserve a member takes no new data; with a majority of members there, only deletes and
              compactions are accepted.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/full.md#a-disk-is-filling-up
            summary: The disk of {{ $labels.namespace }}/{{ $labels.pod }} has {{ $value | humanize1024 }}B left
          expr: "min by (cluster, namespace, release, pod) (\n  clamp_min(kuberaft_storage_free_bytes{namespace=\"default\"\
            , service=\"kv-kuberaft-peers\"}\n    - kuberaft_storage_held_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"\
            }, 0))\n  < 1024 * 1024 * 512 # diskFreeMiB\n"
          for: 5m
          labels:
            namespace: default
            release: kv
            severity: critical
        - alert: KuberaftMemoryHigh
          annotations:
            description: At the limit the kernel kills the member. All members hold the same data, so they may reach it together.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/full.md#memory-is-running-out
            summary: '{{ $labels.namespace }}/{{ $labels.pod }} uses {{ $value | humanizePercentage }} of its memory limit'
          expr: "max by (cluster, namespace, release, pod) (process_resident_memory_bytes{namespace=\"default\", service=\"\
            kv-kuberaft-peers\"})\n  / 1073741824 # memoryLimitBytes\n  > 0.85 # memoryRatio\n"
          for: 5m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftNearQuota
          annotations:
            description: At 100% puts are refused with no_space until a tenth of the quota is free again.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/full.md#it-is-full
            summary: The keys of {{ $labels.namespace }}/{{ $labels.release }} take {{ $value | humanizePercentage }} of their
              quota
          expr: "max by (cluster, namespace, release) (kuberaft_kv_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"\
            }\n  / kuberaft_kv_quota_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"}) > 0.8 # quotaRatio\n"
          for: 5m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftNearMemoryQuota
          annotations:
            description: At 100% puts are refused with no_space until a tenth of the quota is free again.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/full.md#it-is-full
            summary: The keys of {{ $labels.namespace }}/{{ $labels.release }} take {{ $value | humanizePercentage }} of their
              memory quota
          expr: "max by (cluster, namespace, release) (kuberaft_kv_memory_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"\
            }\n  / (kuberaft_kv_memory_quota_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"} > 0)) > 0.8 # quotaRatio\n"
          for: 5m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftTenantNearQuota
          annotations:
            description: A write that would exceed its limit on bytes or on keys is refused with no_space. Other tenants are
              not affected.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/full.md#a-tenant-is-full
            summary: Tenant {{ $labels.quota }} of {{ $labels.namespace }}/{{ $labels.release }} uses {{ $value | humanizePercentage
              }} of its quota
          expr: "max by (cluster, namespace, release, quota) (\n  label_replace(kuberaft_tenant_bytes{namespace=\"default\"\
            , service=\"kv-kuberaft-peers\"}\n    / (kuberaft_tenant_max_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"\
            } > 0), \"limit\", \"bytes\", \"\", \"\")\n  or kuberaft_tenant_keys{namespace=\"default\", service=\"kv-kuberaft-peers\"\
            }\n    / (kuberaft_tenant_max_keys{namespace=\"default\", service=\"kv-kuberaft-peers\"} > 0)) > 0.8 # quotaRatio\n"
          for: 5m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftTenantRefused
          annotations:
            description: They would exceed a tenant's quota, or what one user may hold. Large values can do that at any usage.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/full.md#a-tenant-is-full
            summary: '{{ $labels.namespace }}/{{ $labels.release }} keeps refusing the writes of a tenant'
          expr: "sum by (cluster, namespace, release) (max without (instance) (\n  rate(kuberaft_auth_refusals_total{namespace=\"\
            default\", service=\"kv-kuberaft-peers\", reason=\"over_quota\"}[5m]))) > 0\n"
          for: 15m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftHistoryCutShort
          annotations:
            description: Reads at revisions within the retention fail with compacted, and slow watchers must list their keys
              again.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/full.md#history-was-cut-short
            summary: The history of {{ $labels.namespace }}/{{ $labels.release }} was cut short by its {{ $labels.cause }}
          expr: max by (cluster, namespace, release, cause) (increase(kuberaft_kv_history_cuts_total{namespace="default",
            service="kv-kuberaft-peers"}[15m])) > 0
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftAccessNotApplied
          annotations:
            description: The previous users and roles stay in force, so a revocation may not have taken effect.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/troubleshooting.md#declared-access-is-not-applied
            summary: The declared access of {{ $labels.namespace }}/{{ $labels.release }} is not applied
          expr: max by (cluster, namespace, release) (kuberaft_auth_declaration_failing{namespace="default", service="kv-kuberaft-peers"})
            > 0
          for: 5m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftStateDiffers
          annotations:
            description: After the same log entry two members hold different data. A member that differs from a majority stops
              itself; without one, all continue.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair.md#members-have-different-data
            summary: The state of {{ $labels.namespace }}/{{ $labels.pod }} differs from that of {{ $value }} member(s)
          expr: max by (cluster, namespace, release, pod) (kuberaft_raft_differing_members{namespace="default", service="kv-kuberaft-peers"})
            > 0
          for: 15s
          labels:
            namespace: default
            release: kv
            severity: critical
        - alert: KuberaftLogDamaged
          annotations:
            description: The member has not repaired that yet, and serves from its memory.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair.md#the-log-or-the-stored-keys-are-damaged
            summary: The disk of {{ $labels.namespace }}/{{ $labels.pod }} changed {{ $value }} file(s) of its log
          expr: max by (cluster, namespace, release, pod) (kuberaft_storage_damaged_segments{namespace="default", service="kv-kuberaft-peers"})
            > 0
          for: 1m
          labels:
            namespace: default
            release: kv
            severity: critical
        - alert: KuberaftValueDamaged
          annotations:
            description: The member has not repaired it yet. Reads of that value and backups fail unless another member supplies
              it.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair.md#a-value-is-damaged
            summary: '{{ $labels.namespace }}/{{ $labels.pod }} cannot read a value from its disk'
          expr: "(\n  max by (cluster, namespace, release, pod) (kuberaft_storage_damaged_values{namespace=\"default\", service=\"\
            kv-kuberaft-peers\"})\n  or max by (cluster, namespace, release, pod) (kuberaft_storage_value_read_failures_total{namespace=\"\
            default\", service=\"kv-kuberaft-peers\"})\n) > 0\n"
          for: 1m
          labels:
            namespace: default
            release: kv
            severity: critical
        - alert: KuberaftClusterIdMismatch
          annotations:
            description: A volume of another cluster is mounted somewhere. Nothing is shared between the two, but one of them
              lacks members.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/troubleshooting.md#a-volume-belongs-to-another-cluster
            summary: Members of {{ $labels.namespace }}/{{ $labels.release }} belong to {{ $value }} clusters
          expr: count by (cluster, namespace, release) (count by (cluster, namespace, release, cluster_id) (kuberaft_cluster_info{namespace="default",
            service="kv-kuberaft-peers"})) > 1
          for: 1m
          labels:
            namespace: default
            release: kv
            severity: critical
        - alert: KuberaftClusterIdMismatch
          annotations:
            description: It ends with exit code 5 each time it starts. Its log and an Event say what its volume is of. The
              others continue without it.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/troubleshooting.md#a-volume-belongs-to-another-cluster
            summary: '{{ $labels.namespace }}/{{ $labels.pod }} is refused: its volume is not of this cluster and pod'
          expr: "max by (cluster, namespace, pod) (kube_pod_container_status_last_terminated_exitcode{namespace=\"default\"\
            , pod=~\"kv-kuberaft-[0-9]+\", container=\"kuberaft\"}) == 5\n  unless on (cluster, namespace, pod) kube_pod_status_ready{namespace=\"\
            default\", pod=~\"kv-kuberaft-[0-9]+\", condition=\"true\"} == 1\n"
          for: 1m
          labels:
            namespace: default
            release: kv
            severity: critical
        - alert: KuberaftMajorityOnOneNode
          annotations:
            description: The loss of that node stops writes until it is back, whatever the number of members.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/down.md#a-majority-runs-in-one-place
            summary: A majority of {{ $labels.namespace }}/{{ $labels.release }} runs on one Kubernetes node
          expr: max by (cluster, namespace, release) (kuberaft_kube_majority_on_one_node{namespace="default", service="kv-kuberaft-peers"})
            == 1
          for: 15m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftCertificateExpiry
          annotations:
            description: Once it has ended, no new connection to or from that member is accepted.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/troubleshooting.md#a-certificate-expires
            summary: The {{ $labels.use }} certificate of {{ $labels.namespace }}/{{ $labels.pod }} ends in {{ $value | humanizeDuration
              }}
          expr: "min by (cluster, namespace, release, pod, use) (kuberaft_tls_certificate_expiry_seconds{namespace=\"default\"\
            , service=\"kv-kuberaft-peers\", use!=\"peer_secret\"})\n    - time() < 86400 * 7 # certificateDays\n  or min\
            \ by (cluster, namespace, release, pod, use) (kuberaft_tls_certificate_expiry_seconds{namespace=\"default\", service=\"\
            kv-kuberaft-peers\", use=\"peer_secret\"})\n    - time() < 6 * 3600\n"
          for: 1h
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftFollowStopped
          annotations:
            description: Its data is getting stale, and its linearizable reads and forwarded writes may fail.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/fix-standby.md#copying-has-stopped
            summary: The cluster {{ $labels.namespace }}/{{ $labels.release }} cannot follow its source
          expr: max by (cluster, namespace, release) (kuberaft_follow_has_problem{namespace="default", service="kv-kuberaft-peers"})
            > 0
          for: 2m
          labels:
            namespace: default
            release: kv
            severity: critical
        - alert: KuberaftFollowLagging
          annotations:
            description: A forced promotion would lose the writes of that time.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/fix-standby.md#the-secondary-lags
            summary: The cluster {{ $labels.namespace }}/{{ $labels.release }} is {{ $value | humanizeDuration }} behind its
              source
          expr: "max by (cluster, namespace, release) (kuberaft_follow_lag_seconds{namespace=\"default\", service=\"kv-kuberaft-peers\"\
            }) > 30 # followLagSeconds\n  unless max by (cluster, namespace, release) (kuberaft_follow_has_problem{namespace=\"\
            default\", service=\"kv-kuberaft-peers\"}) > 0\n"
          for: 5m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftPromotionStuck
          annotations:
            description: If its source is already fenced, neither cluster takes writes.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/fix-standby.md#a-promotion-is-stuck
            summary: The promotion of {{ $labels.namespace }}/{{ $labels.release }} does not finish
          expr: max by (cluster, namespace, release) (kuberaft_follow_phase{namespace="default", service="kv-kuberaft-peers",
            phase=~"promoting|aborting"}) > 0
          for: 2m
          labels:
            namespace: default
            release: kv
            severity: critical
        - alert: KuberaftFenced
          annotations:
            description: It refuses all writes. If a standby has taken over, its reads are stale.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/fix-standby.md#a-cluster-is-fenced
            summary: The cluster {{ $labels.namespace }}/{{ $labels.release }} is fenced
          expr: max by (cluster, namespace, release) (kuberaft_follow_phase{namespace="default", service="kv-kuberaft-peers",
            phase="fenced"}) > 0
          for: 2m
          labels:
            namespace: default
            release: kv
            severity: critical
      - name: kuberaft-archive
        rules:
        - alert: KuberaftArchiveStale
          annotations:
            description: The archiver is failing, is not running, or is not scraped. Recent writes may not be restorable.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/fix-backups.md#the-archive
            summary: The archive of default/kv-kuberaft is not up to date
          expr: "absent(\n  time() - kuberaft_archive_success_timestamp_seconds{namespace=\"default\", service=\"kv-kuberaft-archive\"\
            } < 120 # archiveSeconds\n) unless on () kube_statefulset_replicas{namespace=\"default\", statefulset=\"kv-kuberaft\"\
            } == 0\n"
          for: 3m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftArchiveGap
          annotations:
            description: Members dropped log entries before they were archived. No point between the gap and the next base
              backup can be restored.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/fix-backups.md#the-archive
            summary: The archive of default/kv-kuberaft has a new gap
          expr: "max by (cluster, namespace, release) (\n  max_over_time(kuberaft_archive_gaps_total{namespace=\"default\"\
            , service=\"kv-kuberaft-archive\"}[1h])\n    > (last_over_time(kuberaft_archive_gaps_total{namespace=\"default\"\
            , service=\"kv-kuberaft-archive\"}[1d] offset 1h)\n      or 0 * max_over_time(kuberaft_archive_gaps_total{namespace=\"\
            default\", service=\"kv-kuberaft-archive\"}[1h]))\n  or kuberaft_archive_gaps_total{namespace=\"default\", service=\"\
            kv-kuberaft-archive\"} > 0\n    and resets(kuberaft_archive_log_bytes_total{namespace=\"default\", service=\"\
            kv-kuberaft-archive\"}[1h]) > 0)\n"
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftArchiveWithoutBase
          annotations:
            description: The log is being archived, but it cannot be restored without a base backup to start from.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/fix-backups.md#the-archive
            summary: The archive of default/kv-kuberaft has no usable base backup
          expr: "max by (cluster, namespace, release) (kuberaft_archive_base_timestamp_seconds{namespace=\"default\", service=\"\
            kv-kuberaft-archive\"}) == 0\n  and max by (cluster, namespace, release) (kuberaft_archive_last_index{namespace=\"\
            default\", service=\"kv-kuberaft-archive\"}) > 0\n"
          for: 30m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftArchiveRollback
          annotations:
            description: The cluster's log no longer continued the archive. Its volumes were rolled back, or a clone archives
              to the same place.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/fix-backups.md#the-archive
            summary: The archive of default/kv-kuberaft has a new timeline
          expr: "max by (cluster, namespace, release) (\n  max_over_time(kuberaft_archive_rollbacks_total{namespace=\"default\"\
            , service=\"kv-kuberaft-archive\"}[1h])\n    > (last_over_time(kuberaft_archive_rollbacks_total{namespace=\"default\"\
            , service=\"kv-kuberaft-archive\"}[1d] offset 1h)\n      or 0 * max_over_time(kuberaft_archive_rollbacks_total{namespace=\"\
            default\", service=\"kv-kuberaft-archive\"}[1h]))\n  or kuberaft_archive_rollbacks_total{namespace=\"default\"\
            , service=\"kv-kuberaft-archive\"} > 0\n    and resets(kuberaft_archive_log_bytes_total{namespace=\"default\"\
            , service=\"kv-kuberaft-archive\"}[1h]) > 0)\n"
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftArchiveDamaged
          annotations:
            description: Objects in the store are corrupt, undecryptable or missing. Some points in time may not be restorable.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/fix-backups.md#the-archive
            summary: The archive of default/kv-kuberaft has damaged objects
          expr: "max by (cluster, namespace, release) (\n  max_over_time(kuberaft_archive_damaged_objects_total{namespace=\"\
            default\", service=\"kv-kuberaft-archive\"}[1h])\n    > (last_over_time(kuberaft_archive_damaged_objects_total{namespace=\"\
            default\", service=\"kv-kuberaft-archive\"}[1d] offset 1h)\n      or 0 * max_over_time(kuberaft_archive_damaged_objects_total{namespace=\"\
            default\", service=\"kv-kuberaft-archive\"}[1h]))\n  or kuberaft_archive_damaged_objects_total{namespace=\"default\"\
            , service=\"kv-kuberaft-archive\"} > 0\n    and resets(kuberaft_archive_log_bytes_total{namespace=\"default\"\
            , service=\"kv-kuberaft-archive\"}[1h]) > 0)\n"
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftArchiveErrors
          annotations:
            description: Requests to the members or the store have been failing for at least 30 minutes. If deletions fail,
              the store will fill up.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/fix-backups.md#the-archive
            summary: The archiver of default/kv-kuberaft keeps failing
          expr: 'sum by (cluster, namespace, release) (increase(kuberaft_archive_errors_total{namespace="default", service="kv-kuberaft-archive"}[15m]))
            > 0

            '
          for: 45m
          labels:
            namespace: default
            release: kv
            severity: warning
        - alert: KuberaftArchiveClockSkew
          annotations:
            description: The clocks differ by 5 seconds or more. Restores to a time in this period may be refused.
            runbook_url: https://github.com/kuberaft/kuberaft/blob/main/docs/repair/fix-backups.md#the-archive
            summary: The clocks of default/kv-kuberaft and its archiver disagree
          expr: 'max by (cluster, namespace, release) (abs(kuberaft_archive_clock_offset_seconds{namespace="default", service="kv-kuberaft-archive"}))
            >= 5

            '
          for: 5m
          labels:
            namespace: default
            release: kv
            severity: warning
  ServiceMonitor *:
    apiVersion: monitoring.coreos.com/v1
    kind: ServiceMonitor
    metadata:
      name: kv-kuberaft
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
    spec:
      jobLabel: app.kubernetes.io/name
      selector:
        matchLabels:
          app.kubernetes.io/name: kuberaft
          app.kubernetes.io/instance: kv
          app.kubernetes.io/component: peers
      endpoints:
      - port: ops
        path: /metrics
        interval: 15s
        relabelings:
        - targetLabel: release
          replacement: kv
        - replacement: north
          targetLabel: region
        metricRelabelings:
        - action: drop
          regex: etcd_.*
          sourceLabels:
          - __name__
  ServiceMonitor *-archive:
    apiVersion: monitoring.coreos.com/v1
    kind: ServiceMonitor
    metadata:
      name: kv-kuberaft-archive
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
    spec:
      selector:
        matchLabels:
          app.kubernetes.io/name: kuberaft
          app.kubernetes.io/instance: kv
          app.kubernetes.io/component: archive
      endpoints:
      - port: ops
        path: /metrics
        interval: 15s
        relabelings:
        - targetLabel: release
          replacement: kv
        - replacement: north
          targetLabel: region
        metricRelabelings:
        - action: drop
          regex: etcd_.*
          sourceLabels:
          - __name__
