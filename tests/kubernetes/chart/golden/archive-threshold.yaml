changed:
  Deployment *-archive:
    spec.template.spec.containers[archive].args[2]:
      was: --interval=5s
      is: --interval=5m
  PrometheusRule *:
    spec.groups[kuberaft-archive].rules[0].expr:
      was: "absent(\n  time() - kuberaft_archive_success_timestamp_seconds{namespace=\"default\", service=\"kv-kuberaft-archive\"\
        } < 120 # archiveSeconds\n) unless on () kube_statefulset_replicas{namespace=\"default\", statefulset=\"kv-kuberaft\"\
        } == 0\n"
      is: "absent(\n  time() - kuberaft_archive_success_timestamp_seconds{namespace=\"default\", service=\"kv-kuberaft-archive\"\
        } < 600 # archiveSeconds\n) unless on () kube_statefulset_replicas{namespace=\"default\", statefulset=\"kv-kuberaft\"\
        } == 0\n"
