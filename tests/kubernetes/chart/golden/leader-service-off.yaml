removed:
- Service *-leader
changed:
  Pod *-test:
    spec.initContainers[addresses].args[4]:
      was: https://kv-kuberaft:7001,https://kv-kuberaft.default:7001,https://kv-kuberaft.default.svc:7001,https://kv-kuberaft.default.svc:2379,https://kv-kuberaft-leader.default.svc:7001
      is: https://kv-kuberaft:7001,https://kv-kuberaft.default:7001,https://kv-kuberaft.default.svc:7001,https://kv-kuberaft.default.svc:2379
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_ALLOWED_HOSTS].value:
      was: kv-kuberaft.default,kv-kuberaft-peers.default,kv-kuberaft-leader.default,*.kv-kuberaft-peers,*.kv-kuberaft-peers.default
      is: kv-kuberaft.default,kv-kuberaft-peers.default,*.kv-kuberaft-peers,*.kv-kuberaft-peers.default
