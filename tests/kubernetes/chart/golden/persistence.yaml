changed:
  Deployment *-archive:
    spec.template.spec.containers[archive].args[5]:
      was: --max-bytes=9437184KiB
      is: --max-bytes=1887436KiB
  PersistentVolumeClaim *-archive:
    spec.resources.requests.storage:
      was: 10Gi
      is: 2Gi
    spec.storageClassName:
      is: fast
  StatefulSet *:
    metadata.annotations.kuberaft.io/claims:
      was: '{"archive":""}'
      is: '{"archive":"fast"}'
    spec.persistentVolumeClaimRetentionPolicy.whenDeleted:
      was: Retain
      is: Delete
    spec.volumeClaimTemplates[0].metadata.annotations:
      is:
        a: b
    spec.volumeClaimTemplates[0].spec.accessModes[0]:
      was: ReadWriteOnce
      is: ReadWriteOncePod
    spec.volumeClaimTemplates[0].spec.resources.requests.storage:
      was: 10Gi
      is: 2Gi
    spec.volumeClaimTemplates[0].spec.storageClassName:
      is: fast
