changed:
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_MEMORY_QUOTA_BYTES]:
      is:
        name: KUBERAFT_MEMORY_QUOTA_BYTES
        value: 128MiB
    spec.template.spec.containers[kuberaft].env[KUBERAFT_VALUE_MEMORY]:
      is:
        name: KUBERAFT_VALUE_MEMORY
        value: 64MiB
    spec.template.spec.containers[kuberaft].env[KUBERAFT_QUOTA_BYTES]:
      is:
        name: KUBERAFT_QUOTA_BYTES
        value: 512MiB
