# On top of: backup, tls-secret
auth: { enabled: true }
