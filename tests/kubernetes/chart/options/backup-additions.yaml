# On top of: backup, backup-object-store
backup:
  extraEnv:
    - { name: SSL_CERT_FILE, value: /etc/store/ca.crt }
    - { name: AWS_SESSION_TOKEN, valueFrom: { secretKeyRef: { name: session, key: token } } }
  extraVolumes: [{ name: store-ca, configMap: { name: store-ca } }]
  extraVolumeMounts: [{ name: store-ca, mountPath: /etc/store, readOnly: true }]
