removed:
- ConfigMap *-restore
- Deployment *-archive
- NetworkPolicy *-archive
- PersistentVolumeClaim *-archive
- Service *-archive
changed:
  StatefulSet *:
    metadata.annotations.kuberaft.io/claims:
      was: '{"archive":""}'
    spec.template.spec.containers[kuberaft].env[KUBERAFT_LOG_RETENTION_BYTES]:
      was:
        name: KUBERAFT_LOG_RETENTION_BYTES
        value: 256MiB
