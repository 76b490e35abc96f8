removed:
- Job *-bind-hash
- PersistentVolumeClaim *-backup
changed:
  CronJob *-backup:
    spec.jobTemplate.spec.template.spec.volumes[backups].persistentVolumeClaim.claimName:
      was: kv-kuberaft-backup
      is: nfs
  StatefulSet *:
    metadata.annotations.kuberaft.io/claims:
      was: '{"archive":"","backup":""}'
      is: '{"archive":""}'
