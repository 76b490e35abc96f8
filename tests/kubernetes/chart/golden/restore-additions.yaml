changed:
  StatefulSet *:
    spec.template.spec.initContainers[restore].env[SSL_CERT_FILE]:
      is:
        name: SSL_CERT_FILE
        value: /etc/store/ca.crt
    spec.template.spec.initContainers[restore].env[AWS_SESSION_TOKEN]:
      is:
        name: AWS_SESSION_TOKEN
        valueFrom:
          secretKeyRef:
            key: token
            name: session
    spec.template.spec.initContainers[restore].volumeMounts[store-ca]:
      is:
        mountPath: /etc/store
        name: store-ca
        readOnly: true
    spec.template.spec.volumes:
      is:
      - configMap:
          name: store-ca
        name: store-ca
