persistence:
  size: 2Gi
  storageClassName: fast
  accessModes: [ReadWriteOncePod]
  annotations: { a: b }
persistentVolumeClaimRetentionPolicy: { whenDeleted: Delete, whenScaled: Retain }
