# promtool unit tests: each alert fires when it should and is silent on a healthy cluster.
# releases.py runs each with only the rules that it checks, repeats it with several releases, and takes the first case for the healthy ones.
rule_files: [../../../charts/kuberaft/alerts/*.yaml]
evaluation_interval: 15s
tests:
  - name: a healthy cluster through two elections
    interval: 15s
    input_series:
      - { series: 'kuberaft_raft_has_leader{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '1x20 0 1x60' }
      - { series: 'kuberaft_raft_has_leader{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b"}', values: '1x20 0 1x60' }
      - { series: 'kuberaft_raft_has_leader{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.c",pod="kv-c"}', values: '1x81' }
      - { series: 'kuberaft_raft_is_leader{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '1x81' }
      - { series: 'kuberaft_raft_is_leader{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b"}', values: '0x81' }
      - { series: 'kuberaft_raft_voters{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '3x81' }
      - { series: 'kuberaft_raft_learners{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '1x20 0x61' }
      - { series: 'kuberaft_raft_failure_tolerance{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '1x81' }
      - { series: 'kuberaft_raft_failure_tolerance{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b"}', values: '0x81' }
      - { series: 'kuberaft_cluster_elections_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",cause="crash"}', values: '1x20 2x20 3x41' }
      - { series: 'kuberaft_raft_commit_index{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '0+1000x81' }
      - { series: 'kuberaft_raft_applied_index{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '0+1000x81' }
      - { series: 'kuberaft_raft_proposals_failed_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",reason="overloaded"}', values: '0+1x81' }
      - { series: 'kuberaft_raft_peer_rtt_seconds{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",peer="kv-1"}', values: '0.001x81' }
      - { series: 'kuberaft_cluster_info{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",cluster_id="1"}', values: '1x81' }
      - { series: 'kuberaft_cluster_info{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b",cluster_id="1"}', values: '1x81' }
      - { series: 'kuberaft_storage_flush_duration_seconds_bucket{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",le="0.01"}', values: '0+100x81' }
      - { series: 'kuberaft_storage_flush_duration_seconds_bucket{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",le="+Inf"}', values: '0+100x81' }
      - { series: 'kuberaft_raft_differing_members{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '0x81' }
      # The quota is not set yet, then half of it is in use.
      - { series: 'kuberaft_kv_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '0x3 50000000x77' }
      - { series: 'kuberaft_kv_quota_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '0x3 100000000x77' }
      - { series: 'kuberaft_storage_damaged_segments{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '0x81' }
      # Somebody else's volume that fills; a majority on one node that passes; a certificate for eight days.
      - { series: 'kubelet_volume_stats_available_bytes{namespace="NAMESPACE",persistentvolumeclaim="data-postgres-0"}', values: '8000000000-100000000x81' }
      - { series: 'kubelet_volume_stats_capacity_bytes{namespace="NAMESPACE",persistentvolumeclaim="data-postgres-0"}', values: '100000000000x81' }
      - { series: 'kuberaft_kube_majority_on_one_node{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '1x20 0x61' }
      - { series: 'kuberaft_tls_certificate_expiry_seconds{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",use="client"}', values: '691200x81' }
      - { series: 'kuberaft_tls_certificate_expiry_seconds{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",use="peer_secret"}', values: '43200x81' }
      # Refused once, and repaired; somebody else's pod that ends with the same code.
      - { series: 'kube_pod_container_status_last_terminated_exitcode{namespace="NAMESPACE",pod="FULLNAME-0",container="kuberaft"}', values: '5x81' }
      - { series: 'kube_pod_status_ready{namespace="NAMESPACE",pod="FULLNAME-0",condition="true"}', values: '1x81' }
      - { series: 'kube_pod_container_status_last_terminated_exitcode{namespace="NAMESPACE",pod="other-0",container="kuberaft"}', values: '5x81' }
      # One pod restarts; all are scraped.
      - { series: 'up{namespace="NAMESPACE",service="FULLNAME-peers",pod="FULLNAME-0"}', values: '1x20 0x8 1x53' }
      - { series: 'up{namespace="NAMESPACE",service="FULLNAME-peers",pod="FULLNAME-1"}', values: '1x81' }
      - { series: 'kube_statefulset_status_replicas_ready{namespace="NAMESPACE",statefulset="FULLNAME"}', values: '2x20 1x8 2x53' }
      - { series: 'kuberaft_archive_success_timestamp_seconds{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0+15x81' }
      - { series: 'kuberaft_archive_base_timestamp_seconds{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x3 60x77' }
      - { series: 'kuberaft_archive_gaps_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x81' }
      - { series: 'kuberaft_archive_last_index{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '1+10x81' }
      - { series: 'kuberaft_archive_rollbacks_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x81' }
      - { series: 'kuberaft_archive_damaged_objects_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x81' }
      - { series: 'kuberaft_archive_errors_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x20 3x19 0x40' }
      - { series: 'kuberaft_archive_clock_offset_seconds{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x40 -1x40' }
      - { series: 'kuberaft_archive_log_bytes_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0+1000x40 0+1000x40' }
    alert_rule_test:
      - { eval_time: 20m, alertname: KuberaftArchiveStale }
      - { eval_time: 20m, alertname: KuberaftArchiveGap }
      - { eval_time: 20m, alertname: KuberaftArchiveWithoutBase }
      - { eval_time: 20m, alertname: KuberaftArchiveRollback }
      - { eval_time: 20m, alertname: KuberaftArchiveDamaged }
      - { eval_time: 20m, alertname: KuberaftArchiveErrors }
      - { eval_time: 20m, alertname: KuberaftArchiveClockSkew }
      - { eval_time: 20m, alertname: KuberaftAllMembersDown }
      - { eval_time: 20m, alertname: KuberaftNotScraped }
      - { eval_time: 20m, alertname: KuberaftNoLeader }
      - { eval_time: 20m, alertname: KuberaftFailureToleranceZero }
      - { eval_time: 20m, alertname: KuberaftLeaderChangesOften }
      - { eval_time: 20m, alertname: KuberaftMemberDown }
      - { eval_time: 20m, alertname: KuberaftSlowFlush }
      - { eval_time: 20m, alertname: KuberaftSlowPeer }
      - { eval_time: 20m, alertname: KuberaftApplyStalled }
      - { eval_time: 20m, alertname: KuberaftLearnerStuck }
      - { eval_time: 20m, alertname: KuberaftProposalsFailing }
      - { eval_time: 20m, alertname: KuberaftDiskFilling }
      - { eval_time: 20m, alertname: KuberaftNearQuota }
      - { eval_time: 20m, alertname: KuberaftNearMemoryQuota }
      - { eval_time: 20m, alertname: KuberaftTenantNearQuota }
      - { eval_time: 20m, alertname: KuberaftTenantRefused }
      - { eval_time: 20m, alertname: KuberaftValueDamaged }
      - { eval_time: 20m, alertname: KuberaftHistoryCutShort }
      - { eval_time: 20m, alertname: KuberaftClusterIdMismatch }
      - { eval_time: 20m, alertname: KuberaftMajorityOnOneNode }
      - { eval_time: 20m, alertname: KuberaftEvenVoters }
      - { eval_time: 20m, alertname: KuberaftStateDiffers }
      - { eval_time: 20m, alertname: KuberaftLogDamaged }
      - { eval_time: 20m, alertname: KuberaftCertificateExpiry }
      - { eval_time: 5m30s, alertname: KuberaftNoLeader }

  - name: declared access that the leader cannot apply, briefly and then for long
    interval: 1m
    input_series:
      - { series: 'kuberaft_auth_declaration_failing{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a"}', values: '1x3 0x3 1x10' }
      - { series: 'kuberaft_auth_declaration_failing{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-b"}', values: '0x18' }
    alert_rule_test:
      - { eval_time: 6m, alertname: KuberaftAccessNotApplied }
      - eval_time: 15m
        alertname: KuberaftAccessNotApplied
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The declared access of NAMESPACE/RELEASE is not applied
              description: The previous users and roles stay in force, so a revocation may not have taken effect.
              runbook_url: RUNBOOKS/access-not-applied.md

  - name: no leader
    interval: 15s
    input_series:
      - { series: 'kuberaft_raft_has_leader{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '1x4 0x20' }
      - { series: 'kuberaft_raft_has_leader{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b"}', values: '1x4 0x20' }
    alert_rule_test:
      - eval_time: 3m
        alertname: KuberaftNoLeader
        exp_alerts:
          - exp_labels: { severity: critical, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: No member of NAMESPACE/RELEASE knows a leader
              description: Writes and consistent reads are refused until a majority of the voters can reach each other.
              runbook_url: RUNBOOKS/no-leader.md

  - name: a voter is gone, its pod with it
    interval: 15s
    input_series:
      - { series: 'kuberaft_raft_learners{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '0x40' }
      - { series: 'kuberaft_raft_has_leader{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '1x40' }
      - { series: 'kuberaft_raft_has_leader{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b"}', values: '1x40' }
      - { series: 'kuberaft_raft_is_leader{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '1x40' }
      - { series: 'kuberaft_raft_voters{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '3x40' }
      - { series: 'kuberaft_raft_failure_tolerance{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '0x40' }
    alert_rule_test:
      - eval_time: 8m
        alertname: KuberaftMemberDown
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: 1 member(s) of NAMESPACE/RELEASE do not follow a leader
              description: Counted against the cluster's own configuration, so a pod that is gone counts, too.
              runbook_url: RUNBOOKS/member-down.md
      - eval_time: 8m
        alertname: KuberaftFailureToleranceZero
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: One more lost member stops NAMESPACE/RELEASE
              description: As many voters are away as may be. The next loss leaves no majority.
              runbook_url: RUNBOOKS/failure-tolerance-zero.md

  - name: six elections replace the pods of an old cluster, while one member is cut off
    interval: 1m
    input_series:
      - { series: 'kuberaft_cluster_elections_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a1",pod="kv-a",cause="crash"}', values: '100x7 stale' }
      - { series: 'kuberaft_cluster_elections_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a2",pod="kv-a",cause="crash"}', values: '_x9 106x21' }
      - { series: 'kuberaft_cluster_elections_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b",cause="crash"}', values: '100x30' }
    alert_rule_test:
      - { eval_time: 7m, alertname: KuberaftLeaderChangesOften }
      - eval_time: 20m
        alertname: KuberaftLeaderChangesOften
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The leader of NAMESPACE/RELEASE changed 6 times in 15 minutes
              description: Each change costs a moment without writes. Disks or the network are too slow for the election timeout, or members restart.
              runbook_url: RUNBOOKS/leader-changes-often.md
      - { eval_time: 26m, alertname: KuberaftLeaderChangesOften }

  - name: requests begin to time out; probes, missing keys, and cancelled watches and locks are no failures
    interval: 1m
    input_series:
      - { series: 'grpc_server_handled_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",grpc_type="unary",grpc_method="Range",grpc_code="OK"}', values: '0+10x25' }
      - { series: 'grpc_server_handled_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",grpc_type="unary",grpc_method="Lock",grpc_code="Canceled"}', values: '0+10x25' }
      - { series: 'grpc_server_handled_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",grpc_type="bidi_stream",grpc_method="Watch",grpc_code="Canceled"}', values: '0+10x25' }
      - { series: 'grpc_server_handled_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",grpc_type="unary",grpc_method="Range",grpc_code="Canceled"}', values: '0x10 10+10x14' }
      - { series: 'grpc_server_handled_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",grpc_type="unary",grpc_method="Txn",grpc_code="DeadlineExceeded"}', values: '0x10 10+10x14' }
      - { series: 'kuberaft_http_requests_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",route="/readyz",code="503"}', values: '0+10x25' }
      - { series: 'kuberaft_http_requests_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",route="/get",code="404"}', values: '0+30x25' }
      - { series: 'kuberaft_http_requests_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",route="/get",code="504"}', values: '0x10 10+10x14' }
    alert_rule_test:
      - { eval_time: 10m, alertname: KuberaftRequestsFailing }
      - eval_time: 20m
        alertname: KuberaftRequestsFailing
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, api: etcd }
            exp_annotations:
              summary: 50% of the etcd requests to NAMESPACE/RELEASE fail
              description: Reads or writes time out, or the cluster cannot serve them.
              runbook_url: RUNBOOKS/requests-failing.md
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, api: HTTP }
            exp_annotations:
              summary: 25% of the HTTP requests to NAMESPACE/RELEASE fail
              description: Reads or writes time out, or the cluster cannot serve them.
              runbook_url: RUNBOOKS/requests-failing.md

  - name: a new member loads a snapshot, applies some entries, and stalls before it has caught up
    interval: 1m
    input_series:
      - { series: 'etcd_server_snapshot_apply_in_progress_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '1x5 0x12' }
      - { series: 'kuberaft_raft_apply_duration_seconds_count{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '0x5 1+1x4 5x7' }
      - { series: 'kuberaft_queue_length{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",queue="apply"}', values: '3x18' }
    alert_rule_test:
      - { eval_time: 5m, alertname: KuberaftApplyStalled }
      - { eval_time: 10m, alertname: KuberaftApplyStalled }
      - eval_time: 16m
        alertname: KuberaftApplyStalled
        exp_alerts:
          - exp_labels: { severity: critical, namespace: NAMESPACE, release: RELEASE, pod: kv-a }
            exp_annotations:
              summary: NAMESPACE/kv-a no longer applies what is committed
              description: It has not caught up since its start, and has applied nothing for two minutes.
              runbook_url: RUNBOOKS/apply-stalled.md

  - name: everything is slow, stuck or refused
    interval: 15s
    input_series:
      - { series: 'kuberaft_raft_is_leader{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '1x120' }
      - { series: 'kuberaft_cluster_elections_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",cause="crash"}', values: '0+1x120' }
      - { series: 'kuberaft_storage_flush_duration_seconds_bucket{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",le="0.1"}', values: '0x120' }
      - { series: 'kuberaft_storage_flush_duration_seconds_bucket{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",le="0.5"}', values: '0+10x120' }
      - { series: 'kuberaft_storage_flush_duration_seconds_bucket{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",le="+Inf"}', values: '0+10x120' }
      - { series: 'kuberaft_raft_peer_rtt_seconds{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",peer="kv-1"}', values: '0.25x120' }
      - { series: 'kuberaft_raft_commit_index{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '0+1000x120' }
      - { series: 'kuberaft_raft_applied_index{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '5x120' }
      - { series: 'kuberaft_raft_learners{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '1x120' }
      - { series: 'kuberaft_raft_proposals_failed_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",reason="overloaded"}', values: '0+150x120' }
      - { series: 'kuberaft_cluster_info{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",cluster_id="1"}', values: '1x120' }
      - { series: 'kuberaft_cluster_info{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b",cluster_id="2"}', values: '1x120' }
      - { series: 'kuberaft_kv_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '90000000x120' }
      - { series: 'kuberaft_kv_quota_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '100000000x120' }
      - { series: 'kubelet_volume_stats_available_bytes{namespace="NAMESPACE",persistentvolumeclaim="data-FULLNAME-0"}', values: '30000000000-100000000x120' }
      - { series: 'kubelet_volume_stats_capacity_bytes{namespace="NAMESPACE",persistentvolumeclaim="data-FULLNAME-0"}', values: '100000000000x120' }
    promql_expr_test: []
    alert_rule_test:
      - eval_time: 29m
        alertname: KuberaftLeaderChangesOften
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The leader of NAMESPACE/RELEASE changed 60 times in 15 minutes
              description: Each change costs a moment without writes. Disks or the network are too slow for the election timeout, or members restart.
              runbook_url: RUNBOOKS/leader-changes-often.md
      - eval_time: 29m
        alertname: KuberaftSlowFlush
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, pod: kv-a }
            exp_annotations:
              summary: Flushes of NAMESPACE/kv-a take 496ms (p99)
              description: Every write waits for a majority's flush. A disk this slow delays writes, and elections when it gets worse.
              runbook_url: RUNBOOKS/slow-flush.md
      - eval_time: 29m
        alertname: KuberaftSlowPeer
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, peer: kv-1 }
            exp_annotations:
              summary: The leader of NAMESPACE/RELEASE waits 250ms for kv-1
              description: A heartbeat takes a third of the election timeout or more to be answered.
              runbook_url: RUNBOOKS/slow-peer.md
      - eval_time: 29m
        alertname: KuberaftApplyStalled
        exp_alerts:
          - exp_labels: { severity: critical, namespace: NAMESPACE, release: RELEASE, pod: kv-a }
            exp_annotations:
              summary: NAMESPACE/kv-a no longer applies what is committed
              description: 115995 committed entries wait and none was applied for two minutes. Reads there are old or refused.
              runbook_url: RUNBOOKS/apply-stalled.md
      - eval_time: 29m
        alertname: KuberaftLearnerStuck
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: A learner of NAMESPACE/RELEASE has not become a voter for 15 minutes
              description: It is not caught up or not steady, so it does not count for majorities.
              runbook_url: RUNBOOKS/learner-stuck.md
      - eval_time: 29m
        alertname: KuberaftProposalsFailing
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, reason: overloaded }
            exp_annotations:
              summary: '10 writes/s of NAMESPACE/RELEASE fail: overloaded'
              description: Clients get 429, 503 or 504. The reason says whether load, a missing majority or leader changes are behind it.
              runbook_url: RUNBOOKS/proposals-failing.md
      - eval_time: 29m
        alertname: KuberaftClusterIdMismatch
        exp_alerts:
          - exp_labels: { severity: critical, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: Members of NAMESPACE/RELEASE belong to 2 clusters
              description: A volume of another cluster is mounted somewhere. Nothing is shared between the two, but one of them lacks members.
              runbook_url: RUNBOOKS/cluster-id-mismatch.md
      - eval_time: 29m
        alertname: KuberaftDiskFilling
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, persistentvolumeclaim: data-FULLNAME-0 }
            exp_annotations:
              summary: Volume NAMESPACE/data-FULLNAME-0 is full in less than six hours
              description: Below its reserve a member takes no new data; with a majority of members there, only deletes and compactions are accepted.
              runbook_url: RUNBOOKS/disk-filling.md
      - eval_time: 29m
        alertname: KuberaftNearQuota
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The keys of NAMESPACE/RELEASE take 90% of their quota
              description: At 100% puts are refused with no_space until a tenth of the quota is free again.
              runbook_url: RUNBOOKS/near-quota.md

  - name: a pod with another cluster's volume, which ends before it shows anything
    interval: 15s
    input_series:
      - { series: 'kuberaft_cluster_info{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",cluster_id="1"}', values: '1x40' }
      - { series: 'kube_pod_container_status_last_terminated_exitcode{namespace="NAMESPACE",pod="FULLNAME-2",container="kuberaft"}', values: '_x4 5x40' }
      - { series: 'kube_pod_status_ready{namespace="NAMESPACE",pod="FULLNAME-2",condition="true"}', values: '0x44' }
      - { series: 'kube_pod_container_status_last_terminated_exitcode{namespace="NAMESPACE",pod="FULLNAME-1",container="kuberaft"}', values: '1x44' }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: KuberaftClusterIdMismatch }
      - eval_time: 4m
        alertname: KuberaftClusterIdMismatch
        exp_alerts:
          - exp_labels: { severity: critical, namespace: NAMESPACE, release: RELEASE, pod: FULLNAME-2 }
            exp_annotations:
              summary: 'NAMESPACE/FULLNAME-2 is refused: its volume is not of this cluster and pod'
              description: It ends with exit code 5 each time it starts. Its log and an Event say what its volume is of. The others continue without it.
              runbook_url: RUNBOOKS/cluster-id-mismatch.md

  - name: a voter is gone while a learner is there
    interval: 15s
    input_series:
      - { series: 'kuberaft_raft_has_leader{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '1x40' }
      - { series: 'kuberaft_raft_has_leader{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b"}', values: '1x40' }
      - { series: 'kuberaft_raft_has_leader{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.d",pod="kv-d"}', values: '1x40' }
      - { series: 'kuberaft_raft_voters{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '3x40' }
      - { series: 'kuberaft_raft_learners{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '1x40' }
    alert_rule_test:
      - eval_time: 8m
        alertname: KuberaftMemberDown
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: 1 member(s) of NAMESPACE/RELEASE do not follow a leader
              description: Counted against the cluster's own configuration, so a pod that is gone counts, too.
              runbook_url: RUNBOOKS/member-down.md

  - name: four voters, three of them on one node, with a certificate that nobody renews
    interval: 1m
    input_series:
      - { series: 'kuberaft_raft_voters{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '4x120' }
      - { series: 'kuberaft_kube_majority_on_one_node{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '1x120' }
      - { series: 'kuberaft_kube_majority_on_one_node{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b"}', values: '0x120' }
      # Three days from 1970 on: at 90 minutes 70.5 hours are left.
      - { series: 'kuberaft_tls_certificate_expiry_seconds{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",use="peer"}', values: '259200x120' }
      - { series: 'kuberaft_tls_certificate_expiry_seconds{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",use="client"}', values: '7776000x120' }
      # Made of the secret: one that was replaced in time, one that was not.
      - { series: 'kuberaft_tls_certificate_expiry_seconds{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b",use="peer_secret"}', values: '43200x120' }
      - { series: 'kuberaft_tls_certificate_expiry_seconds{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.c",pod="kv-c",use="peer_secret"}', values: '14400x120' }
    alert_rule_test:
      - { eval_time: 10m, alertname: KuberaftMajorityOnOneNode }
      - eval_time: 90m
        alertname: KuberaftMajorityOnOneNode
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: A majority of NAMESPACE/RELEASE runs on one Kubernetes node
              description: The loss of that node stops writes until it is back, whatever the number of members.
              runbook_url: RUNBOOKS/majority-on-one-node.md
      - eval_time: 90m
        alertname: KuberaftEvenVoters
        exp_alerts:
          - exp_labels: { severity: info, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: NAMESPACE/RELEASE has 4 voters, an even number
              description: It survives no more failures than with one voter less, and each write waits for more of them.
              runbook_url: RUNBOOKS/even-voters.md
      - eval_time: 90m
        alertname: KuberaftCertificateExpiry
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, pod: kv-a, use: peer }
            exp_annotations:
              summary: The peer certificate of NAMESPACE/kv-a ends in 2d 22h 30m 0s
              description: Once it has ended, no new connection to or from that member is accepted.
              runbook_url: RUNBOOKS/certificate-expiry.md
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, pod: kv-c, use: peer_secret }
            exp_annotations:
              summary: The peer_secret certificate of NAMESPACE/kv-c ends in 2h 30m 0s
              description: Once it has ended, no new connection to or from that member is accepted.
              runbook_url: RUNBOOKS/certificate-expiry.md

  - name: damage that is repaired within a minute, and a value whose repair takes longer
    interval: 15s
    input_series:
      - { series: 'kuberaft_storage_damaged_segments{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a"}', values: '0x3 1x2 0x40' }
      - { series: 'kuberaft_storage_damaged_values{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a"}', values: '0x3 1x2 0x40' }
      - { series: 'kuberaft_storage_value_read_failures_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a"}', values: '0x3 1x43' }
      - { series: 'kuberaft_storage_damaged_values{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-b"}', values: '0x11 2x15 0x19' }
      - { series: 'kuberaft_storage_value_read_failures_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-b"}', values: '0x11 2x35' }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: KuberaftLogDamaged }
      - { eval_time: 1m30s, alertname: KuberaftValueDamaged }
      - { eval_time: 3m30s, alertname: KuberaftValueDamaged }
      - eval_time: 4m
        alertname: KuberaftValueDamaged
        exp_alerts:
          - exp_labels: { severity: critical, namespace: NAMESPACE, release: RELEASE, pod: kv-b }
            exp_annotations:
              summary: NAMESPACE/kv-b cannot read a value from its disk
              description: The member has not repaired it yet. Reads of that value and backups fail unless another member supplies it.
              runbook_url: RUNBOOKS/value-damaged.md
      - { eval_time: 8m, alertname: KuberaftValueDamaged }

  - name: a damaged value at a member without the gauge, and a memory quota that is first unset and then nearly reached
    interval: 15s
    input_series:
      - { series: 'kuberaft_storage_value_read_failures_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '0x30 1x40' }
      - { series: 'kuberaft_kv_memory_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '90x70' }
      - { series: 'kuberaft_kv_memory_quota_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '0x30 100x40' }
    alert_rule_test:
      - { eval_time: 7m, alertname: KuberaftValueDamaged }
      - { eval_time: 7m, alertname: KuberaftNearMemoryQuota }
      - eval_time: 15m
        alertname: KuberaftValueDamaged
        exp_alerts:
          - exp_labels: { severity: critical, namespace: NAMESPACE, release: RELEASE, pod: kv-a }
            exp_annotations:
              summary: NAMESPACE/kv-a cannot read a value from its disk
              description: The member has not repaired it yet. Reads of that value and backups fail unless another member supplies it.
              runbook_url: RUNBOOKS/value-damaged.md
      - eval_time: 15m
        alertname: KuberaftNearMemoryQuota
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The keys of NAMESPACE/RELEASE take 90% of their memory quota
              description: At 100% puts are refused with no_space until a tenth of the quota is free again.
              runbook_url: RUNBOOKS/near-quota.md

  - name: tenants near their limits on bytes, on keys and on both, one with room, and one without limits
    interval: 15s
    input_series:
      - { series: 'kuberaft_tenant_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="bytes"}', values: '90x40' }
      - { series: 'kuberaft_tenant_max_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="bytes"}', values: '100x40' }
      - { series: 'kuberaft_tenant_keys{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="bytes"}', values: '1x40' }
      - { series: 'kuberaft_tenant_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b",quota="bytes"}', values: '85x40' }
      - { series: 'kuberaft_tenant_max_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b",quota="bytes"}', values: '100x40' }
      - { series: 'kuberaft_tenant_keys{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b",quota="bytes"}', values: '1x40' }
      - { series: 'kuberaft_tenant_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="keys"}', values: '10x40' }
      - { series: 'kuberaft_tenant_max_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="keys"}', values: '100x40' }
      - { series: 'kuberaft_tenant_keys{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="keys"}', values: '10x40' }
      - { series: 'kuberaft_tenant_max_keys{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="keys"}', values: '10x40' }
      - { series: 'kuberaft_tenant_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="both"}', values: '85x40' }
      - { series: 'kuberaft_tenant_max_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="both"}', values: '100x40' }
      - { series: 'kuberaft_tenant_keys{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="both"}', values: '19x40' }
      - { series: 'kuberaft_tenant_max_keys{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="both"}', values: '20x40' }
      - { series: 'kuberaft_tenant_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="roomy"}', values: '80x40' }
      - { series: 'kuberaft_tenant_max_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="roomy"}', values: '100x40' }
      - { series: 'kuberaft_tenant_keys{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="roomy"}', values: '1x40' }
      - { series: 'kuberaft_tenant_max_keys{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="roomy"}', values: '10x40' }
      - { series: 'kuberaft_tenant_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="unlimited"}', values: '900x40' }
      - { series: 'kuberaft_tenant_keys{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="unlimited"}', values: '900x40' }
    alert_rule_test:
      - { eval_time: 4m, alertname: KuberaftTenantNearQuota }
      - eval_time: 6m
        alertname: KuberaftTenantNearQuota
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, quota: bytes }
            exp_annotations:
              summary: Tenant bytes of NAMESPACE/RELEASE uses 90% of its quota
              description: A write that would exceed its limit on bytes or on keys is refused with no_space. Other tenants are not affected.
              runbook_url: RUNBOOKS/tenant-quota.md
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, quota: keys }
            exp_annotations:
              summary: Tenant keys of NAMESPACE/RELEASE uses 100% of its quota
              description: A write that would exceed its limit on bytes or on keys is refused with no_space. Other tenants are not affected.
              runbook_url: RUNBOOKS/tenant-quota.md
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, quota: both }
            exp_annotations:
              summary: Tenant both of NAMESPACE/RELEASE uses 95% of its quota
              description: A write that would exceed its limit on bytes or on keys is refused with no_space. Other tenants are not affected.
              runbook_url: RUNBOOKS/tenant-quota.md

  - name: a half-empty tenant whose large value is refused, first once and then again and again
    interval: 1m
    input_series:
      - { series: 'kuberaft_tenant_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="large"}', values: '50x50' }
      - { series: 'kuberaft_tenant_max_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",quota="large"}', values: '100x50' }
      - { series: 'kuberaft_auth_refusals_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",reason="over_quota"}', values: '0 1x24 2+1x24' }
      - { series: 'kuberaft_auth_refusals_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b",reason="over_quota"}', values: '0x25 1+1x24' }
      - { series: 'kuberaft_auth_refusals_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a",reason="denied"}', values: '0+9x50' }
    alert_rule_test:
      - { eval_time: 5m, alertname: KuberaftTenantRefused }
      - { eval_time: 20m, alertname: KuberaftTenantRefused }
      - { eval_time: 45m, alertname: KuberaftTenantNearQuota }
      - eval_time: 45m
        alertname: KuberaftTenantRefused
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: NAMESPACE/RELEASE keeps refusing the writes of a tenant
              description: They would exceed a tenant's quota, or what one user may hold. Large values can do that at any usage.
              runbook_url: RUNBOOKS/tenant-quota.md

  - name: a member with another state, and one whose disk changed its log
    interval: 15s
    input_series:
      - { series: 'kuberaft_raft_differing_members{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.a",pod="kv-a"}', values: '0x10 1x40' }
      - { series: 'kuberaft_storage_damaged_segments{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",instance="10.0.0.b",pod="kv-b"}', values: '0x10 2x40' }
    alert_rule_test:
      - { eval_time: 2m, alertname: KuberaftStateDiffers }
      - { eval_time: 2m, alertname: KuberaftLogDamaged }
      - eval_time: 8m
        alertname: KuberaftStateDiffers
        exp_alerts:
          - exp_labels: { severity: critical, namespace: NAMESPACE, release: RELEASE, pod: kv-a }
            exp_annotations:
              summary: The state of NAMESPACE/kv-a differs from that of 1 member(s)
              description: After the same log entry two members hold different data. A member that differs from a majority stops itself; without one, all continue.
              runbook_url: RUNBOOKS/state-differs.md
      - eval_time: 8m
        alertname: KuberaftLogDamaged
        exp_alerts:
          - exp_labels: { severity: critical, namespace: NAMESPACE, release: RELEASE, pod: kv-b }
            exp_annotations:
              summary: The disk of NAMESPACE/kv-b changed 2 file(s) of its log
              description: The member has not repaired that yet, and serves from its memory.
              runbook_url: RUNBOOKS/log-damaged.md

  # Times are seconds since 1970, when these tests begin; runs are due every four hours.
  - name: each backup takes ten minutes and succeeds
    interval: 1m
    input_series:
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="NAMESPACE",cronjob="BACKUP"}', values: '_x240 14400x239 28800x239 43200x119' }
      - { series: 'kube_cronjob_status_last_successful_time{namespace="NAMESPACE",cronjob="BACKUP"}', values: '_x250 15000x239 29400x239 43800x109' }
      - { series: 'kube_cronjob_next_schedule_time{namespace="NAMESPACE",cronjob="BACKUP"}', values: '14400x239 28800x239 43200x239 57600x119' }
      - { series: 'kube_cronjob_spec_suspend{namespace="NAMESPACE",cronjob="BACKUP"}', values: '0x840' }
    alert_rule_test:
      - { eval_time: 3h, alertname: KuberaftBackupStale }
      - { eval_time: 6h30m, alertname: KuberaftBackupStale }
      - { eval_time: 10h30m, alertname: KuberaftBackupStale }

  - name: the second backup fails, somebody else's do, too
    interval: 1m
    input_series:
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="NAMESPACE",cronjob="BACKUP"}', values: '14400x479 28800x200' }
      - { series: 'kube_cronjob_status_last_successful_time{namespace="NAMESPACE",cronjob="BACKUP"}', values: '15000x680' }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="NAMESPACE",cronjob="other"}', values: '14400x680' }
    alert_rule_test:
      - { eval_time: 8h30m, alertname: KuberaftBackupStale }
      - eval_time: 10h30m
        alertname: KuberaftBackupStale
        exp_alerts: &stale
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, cronjob: BACKUP }
            exp_annotations:
              summary: The latest backup that NAMESPACE/BACKUP should have made is not there
              description: For two hours the latest run has not succeeded, was not started, or the schedule is suspended.
              runbook_url: RUNBOOKS/backup-stale.md

  - name: no backup ever succeeded
    interval: 1m
    input_series:
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="NAMESPACE",cronjob="BACKUP"}', values: '600x200' }
    alert_rule_test:
      - { eval_time: 3h, alertname: KuberaftBackupStale, exp_alerts: *stale }

  - name: a backup is not started
    interval: 1m
    input_series:
      - { series: 'kube_cronjob_next_schedule_time{namespace="NAMESPACE",cronjob="BACKUP"}', values: '600x200' }
    alert_rule_test:
      - { eval_time: 2h, alertname: KuberaftBackupStale }
      - { eval_time: 3h, alertname: KuberaftBackupStale, exp_alerts: *stale }

  - name: backups are suspended
    interval: 1m
    input_series:
      - { series: 'kube_cronjob_spec_suspend{namespace="NAMESPACE",cronjob="BACKUP"}', values: '0x59 1x200' }
    alert_rule_test:
      - { eval_time: 2h, alertname: KuberaftBackupStale }
      - { eval_time: 3h30m, alertname: KuberaftBackupStale, exp_alerts: *stale }

  - name: all pods fail, then are gone
    interval: 15s
    input_series:
      - { series: 'up{namespace="NAMESPACE",service="FULLNAME-peers",pod="FULLNAME-0"}', values: '1x8 0x8 stale' }
      - { series: 'up{namespace="NAMESPACE",service="FULLNAME-peers",pod="FULLNAME-1"}', values: '1x8 0x8 stale' }
      - { series: 'kube_statefulset_replicas{namespace="NAMESPACE",statefulset="FULLNAME"}', values: '2x60' }
      # The archiver is no member.
      - { series: 'up{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '1x60' }
    alert_rule_test:
      - { eval_time: 2m, alertname: KuberaftAllMembersDown }
      - eval_time: 4m
        alertname: KuberaftAllMembersDown
        exp_alerts: &all-down
          - exp_labels: { severity: critical, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: No member of NAMESPACE/FULLNAME answers Prometheus
              description: Either all members are down, or Prometheus reaches none of them. It stays silent while the StatefulSet is scaled to 0.
              runbook_url: RUNBOOKS/all-members-down.md
      - { eval_time: 10m, alertname: KuberaftAllMembersDown, exp_alerts: *all-down }

  - name: a cluster that sleeps
    interval: 15s
    input_series:
      - { series: 'kube_statefulset_replicas{namespace="NAMESPACE",statefulset="FULLNAME"}', values: '0x60' }
    alert_rule_test:
      - { eval_time: 10m, alertname: KuberaftAllMembersDown }
      - { eval_time: 10m, alertname: KuberaftArchiveStale }

  - name: pods are ready, and Prometheus knows nothing of them
    interval: 15s
    input_series:
      - { series: 'kube_statefulset_status_replicas_ready{namespace="NAMESPACE",statefulset="FULLNAME"}', values: '3x80' }
    alert_rule_test:
      - eval_time: 15m
        alertname: KuberaftNotScraped
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: Prometheus reaches fewer members of NAMESPACE/FULLNAME than are ready
              description: The other alerts see nothing of the members that are not scraped.
              runbook_url: RUNBOOKS/not-scraped.md

  - name: a disk that is nearly full and stays so, without statistics of the kubelet
    interval: 1m
    input_series:
      - { series: 'kuberaft_storage_free_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a"}', values: '209715200x10' }
      - { series: 'kuberaft_storage_held_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a"}', values: '0x10' }
      # A member that starts shows 0 until it has measured.
      - { series: 'kuberaft_storage_free_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-b"}', values: '0 600000000x9' }
      - { series: 'kuberaft_storage_held_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-b"}', values: '0x10' }
    alert_rule_test:
      - { eval_time: 4m, alertname: KuberaftDiskLow }
      - eval_time: 6m
        alertname: KuberaftDiskLow
        exp_alerts:
          - exp_labels: { severity: critical, namespace: NAMESPACE, release: RELEASE, pod: kv-a }
            exp_annotations:
              summary: The disk of NAMESPACE/kv-a has 200MiB left
              description: Below its reserve a member takes no new data; with a majority of members there, only deletes and compactions are accepted.
              runbook_url: RUNBOOKS/disk-low.md

  - name: a disk whose free space is mostly held for a rewrite
    interval: 1m
    input_series:
      - { series: 'kuberaft_storage_free_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a"}', values: '2147483648x10' }
      - { series: 'kuberaft_storage_held_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a"}', values: '1937768448x10' }
    alert_rule_test:
      - eval_time: 6m
        alertname: KuberaftDiskLow
        exp_alerts:
          - exp_labels: { severity: critical, namespace: NAMESPACE, release: RELEASE, pod: kv-a }
            exp_annotations:
              summary: The disk of NAMESPACE/kv-a has 200MiB left
              description: Below its reserve a member takes no new data; with a majority of members there, only deletes and compactions are accepted.
              runbook_url: RUNBOOKS/disk-low.md

  - name: history that the quota cuts short once
    interval: 1m
    input_series:
      - { series: 'kuberaft_kv_history_cuts_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a",cause="quota"}', values: '0x4 1x30' }
      - { series: 'kuberaft_kv_history_cuts_total{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a",cause="size"}', values: '0x35' }
    alert_rule_test:
      - { eval_time: 4m, alertname: KuberaftHistoryCutShort }
      - eval_time: 7m
        alertname: KuberaftHistoryCutShort
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, cause: quota }
            exp_annotations:
              summary: The history of NAMESPACE/RELEASE was cut short by its quota
              description: Reads at revisions within the retention fail with compacted, and slow watchers must list their keys again.
              runbook_url: RUNBOOKS/history-cut-short.md
      - { eval_time: 25m, alertname: KuberaftHistoryCutShort }

  - name: a member close to its memory limit, next to a larger program
    interval: 1m
    input_series:
      - series: 'process_resident_memory_bytes{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a"}'
        values: '900000000x9 966367642x10'
      - { series: 'process_resident_memory_bytes{namespace="NAMESPACE",service="shop",pod="shop"}', values: '4000000000x20' }
    alert_rule_test:
      - { eval_time: 9m, alertname: KuberaftMemoryHigh }
      - eval_time: 16m
        alertname: KuberaftMemoryHigh
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, pod: kv-a }
            exp_annotations:
              summary: NAMESPACE/kv-a uses 90% of its memory limit
              description: At the limit the kernel kills the member. All members hold the same data, so they may reach it together.
              runbook_url: RUNBOOKS/memory-high.md

  - name: the archiver stalls for ten minutes
    interval: 15s
    input_series:
      - { series: 'kuberaft_archive_success_timestamp_seconds{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0+15x20 300x39 915+15x20' }
    alert_rule_test:
      - { eval_time: 9m, alertname: KuberaftArchiveStale }
      - eval_time: 11m
        alertname: KuberaftArchiveStale
        exp_alerts: &archive-stale
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The archive of NAMESPACE/FULLNAME is not up to date
              description: The archiver is failing, is not running, or is not scraped. Recent writes may not be restorable.
              runbook_url: RUNBOOKS/archive.md
      - { eval_time: 16m, alertname: KuberaftArchiveStale }

  - name: the archiver never succeeds
    interval: 15s
    input_series:
      - { series: 'kuberaft_archive_success_timestamp_seconds{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x60' }
    alert_rule_test:
      - { eval_time: 6m, alertname: KuberaftArchiveStale, exp_alerts: *archive-stale }

  - name: the archiver is replaced, and later gone
    interval: 15s
    input_series:
      - { series: 'kuberaft_archive_success_timestamp_seconds{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0+15x8 stale' }
      - { series: 'kuberaft_archive_success_timestamp_seconds{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-b"}', values: '_x12 180+15x20 stale' }
    alert_rule_test:
      - { eval_time: 7m, alertname: KuberaftArchiveStale }
      - { eval_time: 12m, alertname: KuberaftArchiveStale, exp_alerts: *archive-stale }

  - name: a gap while the archiver runs
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_gaps_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x70 1x70' }
    alert_rule_test:
      - { eval_time: 69m, alertname: KuberaftArchiveGap }
      - eval_time: 72m
        alertname: KuberaftArchiveGap
        exp_alerts: &archive-gap
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The archive of NAMESPACE/FULLNAME has a new gap
              description: Members dropped log entries before they were archived. No point between the gap and the next base backup can be restored.
              runbook_url: RUNBOOKS/archive.md
      - { eval_time: 135m, alertname: KuberaftArchiveGap }

  - name: a new pod finds a gap before its first scrape
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_gaps_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '_x10 1x70' }
    alert_rule_test:
      - { eval_time: 11m, alertname: KuberaftArchiveGap, exp_alerts: *archive-gap }
      - { eval_time: 75m, alertname: KuberaftArchiveGap }

  - name: a restarted container finds as many gaps as before
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_gaps_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '1x80' }
      - { series: 'kuberaft_archive_log_bytes_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0+1000x70 0+1000x9' }
    alert_rule_test:
      - { eval_time: 69m, alertname: KuberaftArchiveGap }
      - { eval_time: 72m, alertname: KuberaftArchiveGap, exp_alerts: *archive-gap }

  - name: base backups fail for 40 minutes
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_success_timestamp_seconds{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x40 2460+60x10' }
      - { series: 'kuberaft_archive_last_index{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '1+10x51' }
      - { series: 'kuberaft_archive_base_timestamp_seconds{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x40 2400x10' }
    alert_rule_test:
      - { eval_time: 29m, alertname: KuberaftArchiveWithoutBase }
      - eval_time: 31m
        alertname: KuberaftArchiveWithoutBase
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The archive of NAMESPACE/FULLNAME has no usable base backup
              description: The log is being archived, but it cannot be restored without a base backup to start from.
              runbook_url: RUNBOOKS/archive.md
      - { eval_time: 42m, alertname: KuberaftArchiveWithoutBase }

  - name: an archiver that has stored no log needs no base
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_last_index{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x40' }
      - { series: 'kuberaft_archive_base_timestamp_seconds{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x40' }
    alert_rule_test:
      - { eval_time: 35m, alertname: KuberaftArchiveWithoutBase }

  - name: the running archiver finds a rollback
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_rollbacks_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x70 1x70' }
    alert_rule_test:
      - { eval_time: 69m, alertname: KuberaftArchiveRollback }
      - eval_time: 72m
        alertname: KuberaftArchiveRollback
        exp_alerts: &archive-rollback
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The archive of NAMESPACE/FULLNAME has a new timeline
              description: The cluster's log no longer continued the archive. Its volumes were rolled back, or a clone archives to the same place.
              runbook_url: RUNBOOKS/archive.md
      - { eval_time: 135m, alertname: KuberaftArchiveRollback }

  - name: a new pod finds a rollback before its first scrape
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_rollbacks_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '_x10 1x70' }
    alert_rule_test:
      - { eval_time: 11m, alertname: KuberaftArchiveRollback, exp_alerts: *archive-rollback }
      - { eval_time: 75m, alertname: KuberaftArchiveRollback }

  - name: a restarted container finds a rollback again
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_rollbacks_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '1x80' }
      - { series: 'kuberaft_archive_log_bytes_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0+1000x70 0+1000x9' }
    alert_rule_test:
      - { eval_time: 69m, alertname: KuberaftArchiveRollback }
      - { eval_time: 72m, alertname: KuberaftArchiveRollback, exp_alerts: *archive-rollback }

  - name: the running archiver finds damage
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_damaged_objects_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x70 1x70' }
    alert_rule_test:
      - { eval_time: 69m, alertname: KuberaftArchiveDamaged }
      - eval_time: 72m
        alertname: KuberaftArchiveDamaged
        exp_alerts: &archive-damaged
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The archive of NAMESPACE/FULLNAME has damaged objects
              description: Objects in the store are corrupt, undecryptable or missing. Some points in time may not be restorable.
              runbook_url: RUNBOOKS/archive.md
      - { eval_time: 135m, alertname: KuberaftArchiveDamaged }

  - name: a new pod finds damage before its first scrape
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_damaged_objects_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '_x10 1x70' }
    alert_rule_test:
      - { eval_time: 11m, alertname: KuberaftArchiveDamaged, exp_alerts: *archive-damaged }
      - { eval_time: 75m, alertname: KuberaftArchiveDamaged }

  - name: a restarted container finds damage again
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_damaged_objects_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '1x80' }
      - { series: 'kuberaft_archive_log_bytes_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0+1000x70 0+1000x9' }
    alert_rule_test:
      - { eval_time: 69m, alertname: KuberaftArchiveDamaged }
      - { eval_time: 72m, alertname: KuberaftArchiveDamaged, exp_alerts: *archive-damaged }

  - name: retention fails every ten minutes for an hour
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_errors_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x4 1x9 2x9 3x9 4x9 5x9 6x9 7x20' }
    alert_rule_test:
      - { eval_time: 49m, alertname: KuberaftArchiveErrors }
      - eval_time: 51m
        alertname: KuberaftArchiveErrors
        exp_alerts: &archive-errors
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The archiver of NAMESPACE/FULLNAME keeps failing
              description: Requests to the members or the store have been failing for at least 30 minutes. If deletions fail, the store will fill up.
              runbook_url: RUNBOOKS/archive.md
      - { eval_time: 64m, alertname: KuberaftArchiveErrors, exp_alerts: *archive-errors }
      - { eval_time: 82m, alertname: KuberaftArchiveErrors }

  - name: errors persist in a new archiver pod
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_errors_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0+3x25 stale' }
      - { series: 'kuberaft_archive_errors_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-b"}', values: '_x27 0+3x25' }
    alert_rule_test:
      - { eval_time: 47m, alertname: KuberaftArchiveErrors, exp_alerts: *archive-errors }

  - name: a rolling restart of five members takes 25 minutes
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_errors_total{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '0x4 3x5 6x5 9x5 12x6 15x40' }
    alert_rule_test:
      - { eval_time: 30m, alertname: KuberaftArchiveErrors }
      - { eval_time: 43m, alertname: KuberaftArchiveErrors }
      - { eval_time: 51m, alertname: KuberaftArchiveErrors }
      - { eval_time: 60m, alertname: KuberaftArchiveErrors }

  - name: the cluster's clock is ahead of the archiver's, and later behind
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_clock_offset_seconds{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '5x9 0x9 -3600x9' }
    alert_rule_test:
      - { eval_time: 4m, alertname: KuberaftArchiveClockSkew }
      - eval_time: 6m
        alertname: KuberaftArchiveClockSkew
        exp_alerts: &archive-skew
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The clocks of NAMESPACE/FULLNAME and its archiver disagree
              description: The clocks differ by 5 seconds or more. Restores to a time in this period may be refused.
              runbook_url: RUNBOOKS/archive.md
      - { eval_time: 11m, alertname: KuberaftArchiveClockSkew }
      - { eval_time: 26m, alertname: KuberaftArchiveClockSkew, exp_alerts: *archive-skew }

  - name: clocks differ slightly or briefly
    interval: 1m
    input_series:
      - { series: 'kuberaft_archive_clock_offset_seconds{namespace="NAMESPACE",service="FULLNAME-archive",release="RELEASE",pod="archive-a"}', values: '4x9 60x2 -4x9' }
    alert_rule_test:
      - { eval_time: 9m, alertname: KuberaftArchiveClockSkew }
      - { eval_time: 12m, alertname: KuberaftArchiveClockSkew }
      - { eval_time: 22m, alertname: KuberaftArchiveClockSkew }

  - name: a follower loses its source briefly, and then for long, across an election
    interval: 1m
    input_series:
      - { series: 'kuberaft_follow_has_problem{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a"}', values: '0 1 0 1 1 0x6' }
      - { series: 'kuberaft_follow_has_problem{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-b"}', values: '0x4 1x6' }
      - { series: 'kuberaft_follow_lag_seconds{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-b"}', values: '0x4 60+60x6' }
    alert_rule_test:
      - { eval_time: 1m, alertname: KuberaftFollowStopped }
      - { eval_time: 4m, alertname: KuberaftFollowStopped }
      - eval_time: 5m
        alertname: KuberaftFollowStopped
        exp_alerts:
          - exp_labels: { severity: critical, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The cluster NAMESPACE/RELEASE cannot follow its source
              description: Its data is getting stale, and its linearizable reads and forwarded writes may fail.
              runbook_url: RUNBOOKS/follow-stopped.md
      - { eval_time: 11m, alertname: KuberaftFollowLagging }

  - name: a follower falls behind and catches up
    interval: 1m
    input_series:
      - { series: 'kuberaft_follow_has_problem{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a"}', values: '0x9' }
      - { series: 'kuberaft_follow_lag_seconds{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a"}', values: '1 45x6 1 1' }
      - { series: 'kuberaft_follow_lag_seconds{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-b"}', values: '0x9' }
    alert_rule_test:
      - { eval_time: 5m, alertname: KuberaftFollowLagging }
      - eval_time: 7m
        alertname: KuberaftFollowLagging
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The cluster NAMESPACE/RELEASE is 45s behind its source
              description: A forced promotion would lose the writes of that time.
              runbook_url: RUNBOOKS/follow-lagging.md
      - { eval_time: 7m, alertname: KuberaftFollowStopped }
      - { eval_time: 9m, alertname: KuberaftFollowLagging }

  - name: a promotion is aborted and cannot lift its fence, and the next one completes
    interval: 1m
    input_series:
      - { series: 'kuberaft_follow_phase{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a",phase="promoting"}', values: '1 0x3 1 0x3' }
      - { series: 'kuberaft_follow_phase{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a",phase="aborting"}', values: '0 1 1 1 0x5' }
      - { series: 'kuberaft_follow_phase{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a",phase="promoted"}', values: '0x5 1x3' }
    alert_rule_test:
      - { eval_time: 1m, alertname: KuberaftPromotionStuck }
      - eval_time: 2m
        alertname: KuberaftPromotionStuck
        exp_alerts:
          - exp_labels: { severity: critical, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The promotion of NAMESPACE/RELEASE does not finish
              description: If its source is already fenced, neither cluster takes writes.
              runbook_url: RUNBOOKS/promotion-stuck.md
      - { eval_time: 5m, alertname: KuberaftPromotionStuck }
      - { eval_time: 9m, alertname: KuberaftPromotionStuck }

  - name: a primary is fenced, and later becomes the standby
    interval: 1m
    input_series:
      - { series: 'kuberaft_follow_phase{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a",phase="fenced"}', values: '0 1x3 0x3' }
      - { series: 'kuberaft_follow_phase{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a",phase="shadow"}', values: '0x4 1x3' }
    alert_rule_test:
      - { eval_time: 2m, alertname: KuberaftFenced }
      - eval_time: 4m
        alertname: KuberaftFenced
        exp_alerts:
          - exp_labels: { severity: critical, namespace: NAMESPACE, release: RELEASE }
            exp_annotations:
              summary: The cluster NAMESPACE/RELEASE is fenced
              description: It refuses all writes. If a standby has taken over, its reads are stale.
              runbook_url: RUNBOOKS/fenced.md
      - { eval_time: 8m, alertname: KuberaftFenced }

  - name: one member is stalled, and one is slow with good moments
    interval: 15s
    input_series:
      - { series: 'kuberaft_health_finding{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a",code="checkpoint_stalled",severity="warning",subject="kv-c",summary="The disk of node kv-c has stalled in a checkpoint."}', values: '1x16 stale' }
      - { series: 'kuberaft_health_finding{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-b",code="checkpoint_stalled",severity="warning",subject="kv-c",summary="The disk of node kv-c has stalled in a checkpoint."}', values: '1x16 stale' }
      - { series: 'kuberaft_health_finding{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a",code="slow_cpu",severity="warning",subject="kv-b",summary="Node kv-b is slow: it gets much less CPU time than the others."}', values: '1x7 stale _ 1x6 stale' }
      # Neither a stall of one minute nor advice alerts.
      - { series: 'kuberaft_health_finding{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a",code="reads_stalled",severity="warning",subject="kv-a",summary="The disk of node kv-a has stalled in a read of values."}', values: '1x4 stale' }
      - { series: 'kuberaft_health_finding{namespace="NAMESPACE",service="FULLNAME-peers",release="RELEASE",pod="kv-a",code="slow_flushes",severity="advice",subject="kv-a",summary="Flushes take over 25 ms on node kv-a."}', values: '1x24' }
    alert_rule_test:
      - { eval_time: 2m, alertname: KuberaftMemberSick }
      - eval_time: 3m
        alertname: KuberaftMemberSick
        exp_alerts:
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, subject: kv-c, code: checkpoint_stalled, summary: 'The disk of node kv-c has stalled in a checkpoint.' }
            exp_annotations:
              summary: 'The disk of node kv-c has stalled in a checkpoint.'
              description: The other members of NAMESPACE/RELEASE take over its work if they can, but it needs a repair before another one fails.
              runbook_url: RUNBOOKS/member-sick.md
          - exp_labels: { severity: warning, namespace: NAMESPACE, release: RELEASE, subject: kv-b, code: slow_cpu, summary: 'Node kv-b is slow: it gets much less CPU time than the others.' }
            exp_annotations:
              summary: 'Node kv-b is slow: it gets much less CPU time than the others.'
              description: The other members of NAMESPACE/RELEASE take over its work if they can, but it needs a repair before another one fails.
              runbook_url: RUNBOOKS/member-sick.md
      - { eval_time: 6m, alertname: KuberaftMemberSick }
