removed:
- PersistentVolumeClaim *-archive
changed:
  ConfigMap *-restore:
    data.pod.json.spec.containers[restore].args[2]:
      was: /restored
      is: s3://backups/kv-archive
    data.pod.json.spec.containers[restore].env:
      was: []
      is:
      - name: AWS_REGION
        value: eu-west-1
    data.pod.json.spec.containers[restore].volumeMounts[restored]:
      was:
        mountPath: /restored
        name: restored
        readOnly: true
    data.pod.json.spec.containers[restore].envFrom:
      is:
      - secretRef:
          name: archive-credentials
    data.pod.json.spec.volumes[restored]:
      was:
        name: restored
        persistentVolumeClaim:
          claimName: kv-kuberaft-archive
    data.pod.json.spec.serviceAccountName:
      is: archiver
  Deployment *-archive:
    spec.strategy.type:
      was: Recreate
      is: RollingUpdate
    spec.strategy.rollingUpdate:
      is:
        maxSurge: 1
        maxUnavailable: 0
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
      - --to=s3://backups/kv-archive
      - --interval=5s
      - --base-interval=24h
      - --keep-for=168h
      - --metrics-addr=[::]:7002
      - --endpoints=https://kv-kuberaft:7001
    spec.template.spec.containers[archive].env[AWS_REGION]:
      is:
        name: AWS_REGION
        value: eu-west-1
    spec.template.spec.containers[archive].volumeMounts[archive]:
      was:
        mountPath: /archive
        name: archive
    spec.template.spec.containers[archive].envFrom:
      is:
      - secretRef:
          name: archive-credentials
    spec.template.spec.volumes[archive]:
      was:
        name: archive
        persistentVolumeClaim:
          claimName: kv-kuberaft-archive
    spec.template.spec.serviceAccountName:
      is: archiver
  StatefulSet *:
    metadata.annotations.kuberaft.io/claims:
      was: '{"archive":""}'
