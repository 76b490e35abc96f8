changed:
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_ELECTION_TIMEOUT]:
      is:
        name: KUBERAFT_ELECTION_TIMEOUT
        value: 2s
    spec.template.spec.containers[kuberaft].env[KUBERAFT_LOG_LEVEL]:
      is:
        name: KUBERAFT_LOG_LEVEL
        value: debug
    spec.template.spec.containers[kuberaft].env[RUST_BACKTRACE]:
      is:
        name: RUST_BACKTRACE
        value: '1'
