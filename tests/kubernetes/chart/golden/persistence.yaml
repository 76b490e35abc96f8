changed:
  StatefulSet *:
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
