removed:
- Secret *-peer
changed:
  Role *:
    rules[6].resourceNames:
      was:
      - kv-kuberaft-credentials
      - kv-kuberaft-administrator
      - kv-kuberaft-peer
      - kv-kuberaft-app
      is:
      - kv-kuberaft-credentials
      - kv-kuberaft-administrator
      - kv-kuberaft-app
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_PEER_SECRET]:
      was:
        name: KUBERAFT_KUBE_PEER_SECRET
        value: kv-kuberaft-peer
    spec.template.spec.containers[kuberaft].env[KUBERAFT_PEER_TLS_CERT]:
      is:
        name: KUBERAFT_PEER_TLS_CERT
        value: /etc/kuberaft/tls/peer/tls.crt
    spec.template.spec.containers[kuberaft].env[KUBERAFT_PEER_TLS_KEY]:
      is:
        name: KUBERAFT_PEER_TLS_KEY
        value: /etc/kuberaft/tls/peer/tls.key
    spec.template.spec.containers[kuberaft].env[KUBERAFT_PEER_TLS_CA]:
      is:
        name: KUBERAFT_PEER_TLS_CA
        value: /etc/kuberaft/tls/peer/ca.crt
    spec.template.spec.containers[kuberaft].volumeMounts[peer-tls]:
      is:
        name: peer-tls
        mountPath: /etc/kuberaft/tls/peer
        readOnly: true
    spec.template.spec.volumes:
      is:
      - name: peer-tls
        secret:
          secretName: members
