changed:
  Deployment *-archive:
    spec.template.spec.containers[archive].args[7]:
      was: --endpoints=https://kv-kuberaft:7001
      is: --endpoints=http://kv-kuberaft:7001
    spec.template.spec.containers[archive].env[KUBERAFT_TLS_CA]:
      was:
        name: KUBERAFT_TLS_CA
        value: /etc/kuberaft/administrator/ca.crt
    spec.template.spec.volumes[administrator].secret.items:
      was:
      - key: secret
        path: secret
      - key: ca.crt
        path: ca.crt
      is:
      - key: secret
        path: secret
  Pod *-test:
    spec.initContainers[put].args[2]:
      was: https://kv-kuberaft:7001
      is: http://kv-kuberaft:7001
    spec.initContainers[put].env[KUBERAFT_TLS_CA]:
      was:
        name: KUBERAFT_TLS_CA
        value: /etc/kuberaft/administrator/ca.crt
    spec.initContainers[get].args[2]:
      was: https://kv-kuberaft:7001
      is: http://kv-kuberaft:7001
    spec.initContainers[get].env[KUBERAFT_TLS_CA]:
      was:
        name: KUBERAFT_TLS_CA
        value: /etc/kuberaft/administrator/ca.crt
    spec.initContainers[addresses].args[4]:
      was: https://kv-kuberaft:7001,https://kv-kuberaft.default:7001,https://kv-kuberaft.default.svc:7001,https://kv-kuberaft.default.svc:2379,https://kv-kuberaft-leader.default.svc:7001
      is: http://kv-kuberaft:7001,http://kv-kuberaft.default:7001,http://kv-kuberaft.default.svc:7001,http://kv-kuberaft.default.svc:2379,http://kv-kuberaft-leader.default.svc:7001
    spec.initContainers[addresses].env[KUBERAFT_TLS_CA]:
      was:
        name: KUBERAFT_TLS_CA
        value: /etc/kuberaft/administrator/ca.crt
    spec.containers[members].args[5]:
      was: https://kv-kuberaft:7001
      is: http://kv-kuberaft:7001
    spec.containers[members].env[KUBERAFT_TLS_CA]:
      was:
        name: KUBERAFT_TLS_CA
        value: /etc/kuberaft/administrator/ca.crt
    spec.volumes[administrator].secret.items:
      was:
      - key: secret
        path: secret
      - key: ca.crt
        path: ca.crt
      is:
      - key: secret
        path: secret
  Secret *-app:
    data.ETCDCTL_CACERT:
      was: L3Zhci9ydW4va3ViZXJhZnQvY2EuY3J0
    data.ETCDCTL_ENDPOINTS:
      was: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2YzoyMzc5
      is: aHR0cDovL2t2LWt1YmVyYWZ0LmRlZmF1bHQuc3ZjOjIzNzk=
    data.KUBERAFT_ENDPOINTS:
      was: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2YzoyMzc5
      is: aHR0cDovL2t2LWt1YmVyYWZ0LmRlZmF1bHQuc3ZjOjIzNzk=
    data.KUBERAFT_TLS_CA:
      was: L3Zhci9ydW4va3ViZXJhZnQvY2EuY3J0
    data.endpoints:
      was: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2YzoyMzc5
      is: aHR0cDovL2t2LWt1YmVyYWZ0LmRlZmF1bHQuc3ZjOjIzNzk=
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_TLS_NAMES]:
      was:
        name: KUBERAFT_KUBE_TLS_NAMES
        value: kv-kuberaft,kv-kuberaft.default,kv-kuberaft.default.svc,kv-kuberaft.default.svc.cluster.local,kv-kuberaft-leader,kv-kuberaft-leader.default,kv-kuberaft-leader.default.svc,kv-kuberaft-leader.default.svc.cluster.local,kv-kuberaft-peers,kv-kuberaft-peers.default,kv-kuberaft-peers.default.svc,kv-kuberaft-peers.default.svc.cluster.local,*.kv-kuberaft-peers.default,*.kv-kuberaft-peers.default.svc,*.kv-kuberaft-peers.default.svc.cluster.local,localhost,127.0.0.1,::1,$(KUBERAFT_POD_IP)
