# On top of: backup, wait-job
imagePullSecrets: [{ name: registry }]
