changed:
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_TXN_OPS_MAX]:
      is:
        name: KUBERAFT_TXN_OPS_MAX
        value: '1024'
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KEY_BYTES_MAX]:
      is:
        name: KUBERAFT_KEY_BYTES_MAX
        value: 8KiB
    spec.template.spec.containers[kuberaft].env[KUBERAFT_LONG_KEYS]:
      is:
        name: KUBERAFT_LONG_KEYS
        value: 'true'
    spec.template.spec.containers[kuberaft].env[KUBERAFT_VALUE_BYTES_MAX]:
      is:
        name: KUBERAFT_VALUE_BYTES_MAX
        value: 8MiB
    spec.template.spec.containers[kuberaft].env[KUBERAFT_REQUEST_BYTES_MAX]:
      is:
        name: KUBERAFT_REQUEST_BYTES_MAX
        value: 9MiB
    spec.template.spec.containers[kuberaft].env[KUBERAFT_STREAMS_MAX]:
      is:
        name: KUBERAFT_STREAMS_MAX
        value: '4294967295'
