# On top of: backup, tls-secret, auth-jobs
archive: { enabled: true }
