# On top of: archive
archive: { keepFor: "", persistence: { existingClaim: nfs } }
