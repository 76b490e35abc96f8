# On top of: backup
backup:
  enabled: true
  keepFor: 720h
  objectStore:
    url: s3://backups/kv
    secretName: backup-credentials
    env:
      AWS_REGION: eu-west-1
  check:
    schedule: "17 5 * * 0"
    resources: { limits: { memory: 2Gi } }
  serviceAccountName: backups
