changed:
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_SHUTDOWN_DELAY].value:
      was: 5s
      is: 7s
    spec.template.spec.containers[kuberaft].env[KUBERAFT_LOG_FORMAT].value:
      was: json
      is: text
