changed:
  CronJob *-backup:
    spec.schedule:
      was: 17 2 * * *
      is: '*/5 * * * *'
    spec.suspend:
      was: false
      is: true
    spec.jobTemplate.spec.backoffLimit:
      was: 3
      is: 0
    spec.jobTemplate.spec.template.metadata.labels.a:
      is: b
    spec.jobTemplate.spec.template.metadata.annotations:
      is:
        a: b
    spec.jobTemplate.spec.template.spec.containers[backup].args[3]:
      was: --keep=7
      is: --keep=3
    spec.jobTemplate.spec.template.spec.containers[backup].resources.limits.memory:
      was: 256Mi
      is: 1Gi
    spec.jobTemplate.spec.template.spec.nodeSelector:
      is:
        disk: hdd
    spec.jobTemplate.spec.template.spec.tolerations:
      is:
      - key: a
        operator: Exists
    spec.jobTemplate.spec.template.spec.affinity:
      is:
        nodeAffinity: {}
    spec.timeZone:
      is: Europe/Berlin
  Job *-bind-hash:
    spec.template.spec.nodeSelector:
      is:
        disk: hdd
    spec.template.spec.tolerations:
      is:
      - key: a
        operator: Exists
    spec.template.spec.affinity:
      is:
        nodeAffinity: {}
  PersistentVolumeClaim *-backup:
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
      was: '{"archive":"","backup":""}'
      is: '{"archive":"","backup":"slow"}'
