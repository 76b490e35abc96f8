changed:
  Pod *-test:
    spec.initContainers[put].args[2]:
      was: http://kv-kuberaft:7001
      is: http://kv-kuberaft:8001
    spec.initContainers[get].args[2]:
      was: http://kv-kuberaft:7001
      is: http://kv-kuberaft:8001
    spec.containers[members].args[5]:
      was: http://kv-kuberaft:7001
      is: http://kv-kuberaft:8001
  Service *:
    spec.ports[client].port:
      was: 7001
      is: 8001
    spec.ports[etcd].port:
      was: 2379
      is: 8003
  Service *-leader:
    spec.ports[client].port:
      was: 7001
      is: 8001
    spec.ports[etcd].port:
      was: 2379
      is: 8003
  Service *-peers:
    spec.ports[peer].port:
      was: 7000
      is: 8000
    spec.ports[client].port:
      was: 7001
      is: 8001
    spec.ports[etcd].port:
      was: 2379
      is: 8003
    spec.ports[ops].port:
      was: 7002
      is: 8002
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_CLIENT_ADDR].value:
      was: '[::]:7001'
      is: '[::]:8001'
    spec.template.spec.containers[kuberaft].env[KUBERAFT_PEER_ADDR].value:
      was: '[::]:7000'
      is: '[::]:8000'
    spec.template.spec.containers[kuberaft].env[KUBERAFT_OPS_ADDR].value:
      was: '[::]:7002'
      is: '[::]:8002'
    spec.template.spec.containers[kuberaft].env[KUBERAFT_ETCD_ADDR].value:
      was: '[::]:2379'
      is: '[::]:8003'
    spec.template.spec.containers[kuberaft].env[KUBERAFT_ENDPOINTS]:
      is:
        name: KUBERAFT_ENDPOINTS
        value: 127.0.0.1:8001
    spec.template.spec.containers[kuberaft].ports[client].containerPort:
      was: 7001
      is: 8001
    spec.template.spec.containers[kuberaft].ports[peer].containerPort:
      was: 7000
      is: 8000
    spec.template.spec.containers[kuberaft].ports[ops].containerPort:
      was: 7002
      is: 8002
    spec.template.spec.containers[kuberaft].ports[etcd].containerPort:
      was: 2379
      is: 8003
