changed:
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_FINALIZE_AFTER]:
      is:
        name: KUBERAFT_FINALIZE_AFTER
        value: manual
