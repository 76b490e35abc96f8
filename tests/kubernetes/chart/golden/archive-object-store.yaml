removed:
- PersistentVolumeClaim *-archive
changed:
  Deployment *-archive:
    spec.strategy.type:
      was: Recreate
      is: RollingUpdate
    spec.strategy.rollingUpdate:
      is:
        maxSurge: 1
        maxUnavailable: 0
    spec.template.spec.containers[archive].args[1]:
      was: --to=/archive
      is: --to=s3://backups/kv-archive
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
