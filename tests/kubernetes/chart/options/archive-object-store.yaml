# On top of: archive
archive:
  objectStore:
    url: s3://backups/kv-archive
    secretName: archive-credentials
    env:
      AWS_REGION: eu-west-1
  serviceAccountName: archiver
