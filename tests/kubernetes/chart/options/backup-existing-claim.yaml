# On top of: backup
backup: { enabled: true, persistence: { existingClaim: nfs } }
