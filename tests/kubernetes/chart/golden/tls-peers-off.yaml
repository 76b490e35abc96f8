removed:
- Secret *-peer
changed:
  NetworkPolicy *:
    spec.ingress[4].from:
      is:
      - podSelector:
          matchLabels:
            app.kubernetes.io/name: kuberaft
            app.kubernetes.io/instance: kv
            app.kubernetes.io/component: member
      - podSelector:
          matchLabels:
            app.kubernetes.io/name: kuberaft
            app.kubernetes.io/instance: kv
            app.kubernetes.io/component: recover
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
  Service *-peers:
    spec.ports[peer].appProtocol:
      was: tls
      is: grpc
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_PEER_SECRET]:
      was:
        name: KUBERAFT_KUBE_PEER_SECRET
        value: kv-kuberaft-peer
    spec.template.spec.containers[kuberaft].env[KUBERAFT_INSECURE_PEERS]:
      is:
        name: KUBERAFT_INSECURE_PEERS
        value: 'true'
