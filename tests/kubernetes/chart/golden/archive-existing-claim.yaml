removed:
- PersistentVolumeClaim *-archive
changed:
  ConfigMap *-restore:
    data.pod.json.spec.volumes[restored].persistentVolumeClaim.claimName:
      was: kv-kuberaft-archive
      is: nfs
  Deployment *-archive:
    spec.template.spec.containers[archive].args:
      was:
      - archive
      - --to=/archive
      - --interval=5s
      - --base-interval=24h
      - --keep-for=168h
      - --max-bytes=9437184KiB
      - --metrics-addr=[::]:7002
      - --endpoints=https://kv-kuberaft:7001
      is:
      - archive
      - --to=/archive
      - --interval=5s
      - --base-interval=24h
      - --metrics-addr=[::]:7002
      - --endpoints=https://kv-kuberaft:7001
    spec.template.spec.volumes[archive].persistentVolumeClaim.claimName:
      was: kv-kuberaft-archive
      is: nfs
  StatefulSet *:
    metadata.annotations.kuberaft.io/claims:
      was: '{"archive":""}'
