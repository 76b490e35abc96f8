changed:
  CronJob *-backup:
    spec.jobTemplate.spec.template.spec.containers[backup].env[SSL_CERT_FILE]:
      is:
        name: SSL_CERT_FILE
        value: /etc/store/ca.crt
    spec.jobTemplate.spec.template.spec.containers[backup].env[AWS_SESSION_TOKEN]:
      is:
        name: AWS_SESSION_TOKEN
        valueFrom:
          secretKeyRef:
            key: token
            name: session
    spec.jobTemplate.spec.template.spec.containers[backup].volumeMounts[store-ca]:
      is:
        mountPath: /etc/store
        name: store-ca
        readOnly: true
    spec.jobTemplate.spec.template.spec.volumes[store-ca]:
      is:
        configMap:
          name: store-ca
        name: store-ca
  CronJob *-backup-check:
    spec.jobTemplate.spec.template.spec.containers[backup].env[SSL_CERT_FILE]:
      is:
        name: SSL_CERT_FILE
        value: /etc/store/ca.crt
    spec.jobTemplate.spec.template.spec.containers[backup].env[AWS_SESSION_TOKEN]:
      is:
        name: AWS_SESSION_TOKEN
        valueFrom:
          secretKeyRef:
            key: token
            name: session
    spec.jobTemplate.spec.template.spec.containers[backup].volumeMounts:
      is:
      - mountPath: /etc/store
        name: store-ca
        readOnly: true
    spec.jobTemplate.spec.template.spec.volumes:
      is:
      - configMap:
          name: store-ca
        name: store-ca
