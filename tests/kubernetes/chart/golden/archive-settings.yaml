changed:
  ConfigMap *-restore:
    data.pod.json.metadata.annotations.a:
      is: b
    data.pod.json.metadata.labels.a:
      is: b
  Deployment *-archive:
    spec.template.metadata.labels.a:
      is: b
    spec.template.metadata.annotations:
      is:
        a: b
    spec.template.spec.containers[archive].args[2]:
      was: --interval=5s
      is: --interval=500ms
    spec.template.spec.containers[archive].args[3]:
      was: --base-interval=24h
      is: --base-interval=6h
    spec.template.spec.containers[archive].args[4]:
      was: --keep-for=168h
      is: --keep-for=30d
    spec.template.spec.containers[archive].args[5]:
      was: --max-bytes=9437184KiB
      is: --max-bytes=1887436KiB
    spec.template.spec.containers[archive].resources.limits.memory:
      was: 512Mi
      is: 1Gi
    spec.template.spec.affinity.podAntiAffinity:
      was:
        preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: kuberaft
                app.kubernetes.io/instance: kv
                app.kubernetes.io/component: member
    spec.template.spec.affinity.nodeAffinity:
      is: {}
    spec.template.spec.nodeSelector:
      is:
        disk: hdd
    spec.template.spec.tolerations:
      is:
      - key: a
        operator: Exists
  PersistentVolumeClaim *-archive:
    metadata.annotations.a:
      is: b
    spec.accessModes[0]:
      was: ReadWriteOnce
      is: ReadWriteMany
    spec.resources.requests.storage:
      was: 10Gi
      is: 2Gi
    spec.storageClassName:
      is: slow
  StatefulSet *:
    metadata.annotations.kuberaft.io/claims:
      was: '{"archive":""}'
      is: '{"archive":"slow"}'
    spec.template.spec.containers[kuberaft].env[KUBERAFT_LOG_RETENTION_BYTES].value:
      was: 256MiB
      is: 1.5GiB
