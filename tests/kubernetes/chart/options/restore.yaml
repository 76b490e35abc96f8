restore:
  url: s3://backups/kv
  secretName: backup-credentials
  env:
    AWS_REGION: eu-west-1
