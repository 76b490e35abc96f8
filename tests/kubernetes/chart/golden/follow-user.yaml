changed:
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_FOLLOW_TLS_CA]:
      is:
        name: KUBERAFT_FOLLOW_TLS_CA
        value: /etc/kuberaft/follow/ca.crt
    spec.template.spec.containers[kuberaft].env[KUBERAFT_FOLLOW_TLS_CERT]:
      is:
        name: KUBERAFT_FOLLOW_TLS_CERT
        value: /etc/kuberaft/follow/tls.crt
    spec.template.spec.containers[kuberaft].env[KUBERAFT_FOLLOW_TLS_KEY]:
      is:
        name: KUBERAFT_FOLLOW_TLS_KEY
        value: /etc/kuberaft/follow/tls.key
    spec.template.spec.containers[kuberaft].env[KUBERAFT_FOLLOW_TLS_SERVER_NAME]:
      is:
        name: KUBERAFT_FOLLOW_TLS_SERVER_NAME
        value: etcd.example.org
    spec.template.spec.containers[kuberaft].env[KUBERAFT_FOLLOW_USER]:
      is:
        name: KUBERAFT_FOLLOW_USER
        value: root
    spec.template.spec.containers[kuberaft].env[KUBERAFT_FOLLOW_PASSWORD_FILE]:
      is:
        name: KUBERAFT_FOLLOW_PASSWORD_FILE
        value: /etc/kuberaft/follow/password
    spec.template.spec.containers[kuberaft].env[KUBERAFT_FOLLOW_VERIFY_INTERVAL]:
      is:
        name: KUBERAFT_FOLLOW_VERIFY_INTERVAL
        value: 1h
    spec.template.spec.containers[kuberaft].volumeMounts[follow]:
      is:
        name: follow
        mountPath: /etc/kuberaft/follow
        readOnly: true
    spec.template.spec.volumes:
      is:
      - name: follow
        projected:
          defaultMode: 288
          sources:
          - secret:
              name: etcd-client
              optional: true
              items:
              - key: ca.crt
                path: ca.crt
              - key: tls.crt
                path: tls.crt
              - key: tls.key
                path: tls.key
          - secret:
              name: etcd
              optional: true
              items:
              - key: root-password
                path: password
