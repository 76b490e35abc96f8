changed:
  ConfigMap *-restore:
    data.pod.json.spec.containers[restore].env[SSL_CERT_FILE]:
      is:
        name: SSL_CERT_FILE
        value: /etc/store/ca.crt
    data.pod.json.spec.containers[restore].env[AWS_SESSION_TOKEN]:
      is:
        name: AWS_SESSION_TOKEN
        valueFrom:
          secretKeyRef:
            key: token
            name: session
    data.pod.json.spec.containers[restore].volumeMounts[store-ca]:
      is:
        mountPath: /etc/store
        name: store-ca
        readOnly: true
    data.pod.json.spec.volumes[store-ca]:
      is:
        configMap:
          name: store-ca
        name: store-ca
  Deployment *-archive:
    spec.template.spec.containers[archive].env[SSL_CERT_FILE]:
      is:
        name: SSL_CERT_FILE
        value: /etc/store/ca.crt
    spec.template.spec.containers[archive].env[AWS_SESSION_TOKEN]:
      is:
        name: AWS_SESSION_TOKEN
        valueFrom:
          secretKeyRef:
            key: token
            name: session
    spec.template.spec.containers[archive].volumeMounts[store-ca]:
      is:
        mountPath: /etc/store
        name: store-ca
        readOnly: true
    spec.template.spec.volumes[store-ca]:
      is:
        configMap:
          name: store-ca
        name: store-ca
