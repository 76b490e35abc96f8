changed:
  Deployment *-archive:
    spec.template.spec.containers[archive].args[6]:
      was: --metrics-addr=[::]:7002
      is: --metrics-addr=[::]:8002
    spec.template.spec.containers[archive].args[7]:
      was: --endpoints=https://kv-kuberaft:7001
      is: --endpoints=https://kv-kuberaft:8001
    spec.template.spec.containers[archive].ports[ops].containerPort:
      was: 7002
      is: 8002
  Pod *-test:
    spec.initContainers[put].args[2]:
      was: https://kv-kuberaft:7001
      is: https://kv-kuberaft:8001
    spec.initContainers[get].args[2]:
      was: https://kv-kuberaft:7001
      is: https://kv-kuberaft:8001
    spec.initContainers[addresses].args[4]:
      was: https://kv-kuberaft:7001,https://kv-kuberaft.default:7001,https://kv-kuberaft.default.svc:7001,https://kv-kuberaft.default.svc:2379,https://kv-kuberaft-leader.default.svc:7001
      is: https://kv-kuberaft:8001,https://kv-kuberaft.default:8001,https://kv-kuberaft.default.svc:8001,https://kv-kuberaft.default.svc:8003,https://kv-kuberaft-leader.default.svc:8001
    spec.containers[members].args[5]:
      was: https://kv-kuberaft:7001
      is: https://kv-kuberaft:8001
  Secret *-app:
    data.ETCDCTL_ENDPOINTS:
      was: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2YzoyMzc5
      is: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2Yzo4MDAz
    data.KUBERAFT_ENDPOINTS:
      was: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2YzoyMzc5
      is: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2Yzo4MDAz
    data.endpoints:
      was: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2YzoyMzc5
      is: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2Yzo4MDAz
  Service *:
    spec.ports[client].port:
      was: 7001
      is: 8001
    spec.ports[etcd].port:
      was: 2379
      is: 8003
  Service *-archive:
    spec.ports[ops].port:
      was: 7002
      is: 8002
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
    spec.template.spec.containers[kuberaft].env[KUBERAFT_ADVERTISE_CLIENT_ADDR].value:
      was: $(KUBERAFT_NAME).kv-kuberaft-peers.default.svc:7001
      is: $(KUBERAFT_NAME).kv-kuberaft-peers.default.svc:8001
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
