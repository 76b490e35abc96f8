changed:
  ConfigMap *-restore:
    data.pod.json.spec.containers[restore].resources.limits.memory:
      was: 1Gi
      is: 1.5Gi
  PrometheusRule *:
    spec.groups[kuberaft].rules[4].expr:
      was: "sum by (cluster, namespace, release) (\n  max by (cluster, namespace, release, cause) (kuberaft_cluster_elections_total{namespace=\"\
        default\", service=\"kv-kuberaft-peers\"})\n    - (max by (cluster, namespace, release, cause) (max_over_time(kuberaft_cluster_elections_total{namespace=\"\
        default\", service=\"kv-kuberaft-peers\"}[5m] offset 15m))\n      or min by (cluster, namespace, release, cause) (min_over_time(kuberaft_cluster_elections_total{namespace=\"\
        default\", service=\"kv-kuberaft-peers\"}[15m])))\n) > 4 # leaderChanges\n"
      is: "sum by (cluster, namespace, release) (\n  max by (cluster, namespace, release, cause) (kuberaft_cluster_elections_total{namespace=\"\
        default\", service=\"kv-kuberaft-peers\"})\n    - (max by (cluster, namespace, release, cause) (max_over_time(kuberaft_cluster_elections_total{namespace=\"\
        default\", service=\"kv-kuberaft-peers\"}[5m] offset 15m))\n      or min by (cluster, namespace, release, cause) (min_over_time(kuberaft_cluster_elections_total{namespace=\"\
        default\", service=\"kv-kuberaft-peers\"}[15m])))\n) > 9 # leaderChanges\n"
    spec.groups[kuberaft].rules[6].expr:
      was: "histogram_quantile(0.99, sum by (cluster, namespace, release, pod, le) (\n  rate(kuberaft_storage_flush_duration_seconds_bucket{namespace=\"\
        default\", service=\"kv-kuberaft-peers\"}[5m]))) > 0.1 # flushSeconds\n"
      is: "histogram_quantile(0.99, sum by (cluster, namespace, release, pod, le) (\n  rate(kuberaft_storage_flush_duration_seconds_bucket{namespace=\"\
        default\", service=\"kv-kuberaft-peers\"}[5m]))) > 0.25 # flushSeconds\n"
    spec.groups[kuberaft].rules[7].expr:
      was: max by (cluster, namespace, release, peer) (kuberaft_raft_peer_rtt_seconds{namespace="default", service="kv-kuberaft-peers"})
        > 0.1
      is: max by (cluster, namespace, release, peer) (kuberaft_raft_peer_rtt_seconds{namespace="default", service="kv-kuberaft-peers"})
        > 0.05
    spec.groups[kuberaft].rules[12].expr:
      was: "sum by (cluster, namespace, release, reason) (max without (instance) (\n  rate(kuberaft_raft_proposals_failed_total{namespace=\"\
        default\", service=\"kv-kuberaft-peers\"}[5m]))) > 1 # failuresPerSecond\n"
      is: "sum by (cluster, namespace, release, reason) (max without (instance) (\n  rate(kuberaft_raft_proposals_failed_total{namespace=\"\
        default\", service=\"kv-kuberaft-peers\"}[5m]))) > 0 # failuresPerSecond\n"
    spec.groups[kuberaft].rules[15].expr:
      was: "min by (cluster, namespace, release, pod) (\n  clamp_min(kuberaft_storage_free_bytes{namespace=\"default\", service=\"\
        kv-kuberaft-peers\"}\n    - kuberaft_storage_held_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"}, 0))\n\
        \  < 1024 * 1024 * 512 # diskFreeMiB\n"
      is: "min by (cluster, namespace, release, pod) (\n  clamp_min(kuberaft_storage_free_bytes{namespace=\"default\", service=\"\
        kv-kuberaft-peers\"}\n    - kuberaft_storage_held_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"}, 0))\n\
        \  < 1024 * 1024 * 2048 # diskFreeMiB\n"
    spec.groups[kuberaft].rules[16].expr:
      was: "max by (cluster, namespace, release, pod) (process_resident_memory_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"\
        })\n  / 1073741824 # memoryLimitBytes\n  > 0.85 # memoryRatio\n"
      is: "max by (cluster, namespace, release, pod) (process_resident_memory_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"\
        })\n  / 1610612736 # memoryLimitBytes\n  > 0.9 # memoryRatio\n"
    spec.groups[kuberaft].rules[17].expr:
      was: "max by (cluster, namespace, release) (kuberaft_kv_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"}\n\
        \  / kuberaft_kv_quota_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"}) > 0.8 # quotaRatio\n"
      is: "max by (cluster, namespace, release) (kuberaft_kv_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"}\n\
        \  / kuberaft_kv_quota_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"}) > 0.7 # quotaRatio\n"
    spec.groups[kuberaft].rules[18].expr:
      was: "max by (cluster, namespace, release) (kuberaft_kv_memory_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"\
        }\n  / (kuberaft_kv_memory_quota_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"} > 0)) > 0.8 # quotaRatio\n"
      is: "max by (cluster, namespace, release) (kuberaft_kv_memory_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"\
        }\n  / (kuberaft_kv_memory_quota_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"} > 0)) > 0.7 # quotaRatio\n"
    spec.groups[kuberaft].rules[19].expr:
      was: "max by (cluster, namespace, release, quota) (\n  label_replace(kuberaft_tenant_bytes{namespace=\"default\", service=\"\
        kv-kuberaft-peers\"}\n    / (kuberaft_tenant_max_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"} > 0),\
        \ \"limit\", \"bytes\", \"\", \"\")\n  or kuberaft_tenant_keys{namespace=\"default\", service=\"kv-kuberaft-peers\"\
        }\n    / (kuberaft_tenant_max_keys{namespace=\"default\", service=\"kv-kuberaft-peers\"} > 0)) > 0.8 # quotaRatio\n"
      is: "max by (cluster, namespace, release, quota) (\n  label_replace(kuberaft_tenant_bytes{namespace=\"default\", service=\"\
        kv-kuberaft-peers\"}\n    / (kuberaft_tenant_max_bytes{namespace=\"default\", service=\"kv-kuberaft-peers\"} > 0),\
        \ \"limit\", \"bytes\", \"\", \"\")\n  or kuberaft_tenant_keys{namespace=\"default\", service=\"kv-kuberaft-peers\"\
        }\n    / (kuberaft_tenant_max_keys{namespace=\"default\", service=\"kv-kuberaft-peers\"} > 0)) > 0.7 # quotaRatio\n"
    spec.groups[kuberaft].rules[29].expr:
      was: "min by (cluster, namespace, release, pod, use) (kuberaft_tls_certificate_expiry_seconds{namespace=\"default\"\
        , service=\"kv-kuberaft-peers\", use!=\"peer_secret\"})\n    - time() < 86400 * 7 # certificateDays\n  or min by (cluster,\
        \ namespace, release, pod, use) (kuberaft_tls_certificate_expiry_seconds{namespace=\"default\", service=\"kv-kuberaft-peers\"\
        , use=\"peer_secret\"})\n    - time() < 6 * 3600\n"
      is: "min by (cluster, namespace, release, pod, use) (kuberaft_tls_certificate_expiry_seconds{namespace=\"default\",\
        \ service=\"kv-kuberaft-peers\", use!=\"peer_secret\"})\n    - time() < 86400 * 21 # certificateDays\n  or min by\
        \ (cluster, namespace, release, pod, use) (kuberaft_tls_certificate_expiry_seconds{namespace=\"default\", service=\"\
        kv-kuberaft-peers\", use=\"peer_secret\"})\n    - time() < 6 * 3600\n"
    spec.groups[kuberaft].rules[31].expr:
      was: "max by (cluster, namespace, release) (kuberaft_follow_lag_seconds{namespace=\"default\", service=\"kv-kuberaft-peers\"\
        }) > 30 # followLagSeconds\n  unless max by (cluster, namespace, release) (kuberaft_follow_has_problem{namespace=\"\
        default\", service=\"kv-kuberaft-peers\"}) > 0\n"
      is: "max by (cluster, namespace, release) (kuberaft_follow_lag_seconds{namespace=\"default\", service=\"kv-kuberaft-peers\"\
        }) > 10 # followLagSeconds\n  unless max by (cluster, namespace, release) (kuberaft_follow_has_problem{namespace=\"\
        default\", service=\"kv-kuberaft-peers\"}) > 0\n"
  StatefulSet *:
    spec.template.spec.containers[kuberaft].resources.limits.memory:
      was: 1Gi
      is: 1.5Gi
