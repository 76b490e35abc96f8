changed:
  Service *:
    spec.ports[client].appProtocol:
      is: https
    spec.ports[etcd].appProtocol:
      is: https
  Service *-leader:
    spec.ports[client].appProtocol:
      is: https
    spec.ports[etcd].appProtocol:
      is: https
  Service *-peers:
    spec.ports[client].appProtocol:
      is: https
    spec.ports[etcd].appProtocol:
      is: https
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_CLIENT_TLS_REQUIRE]:
      is:
        name: KUBERAFT_CLIENT_TLS_REQUIRE
        value: tls
    spec.template.spec.containers[kuberaft].env[KUBERAFT_ENDPOINTS]:
      is:
        name: KUBERAFT_ENDPOINTS
        value: https://localhost:7001
