removed:
- Service *-leader
changed:
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_ALLOWED_HOSTS].value:
      was: kv-kuberaft.default,kv-kuberaft-peers.default,kv-kuberaft-leader.default,*.kv-kuberaft-peers,*.kv-kuberaft-peers.default
      is: kv-kuberaft.default,kv-kuberaft-peers.default,*.kv-kuberaft-peers,*.kv-kuberaft-peers.default
