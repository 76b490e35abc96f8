# On top of: backup, backup-object-store, archive, restore
backupEncryption: { secretName: backup-key, key: keys.txt }
