changed:
  StatefulSet *:
    spec.template.spec.terminationGracePeriodSeconds:
      was: 300
      is: 60
    spec.template.spec.containers[kuberaft].env[KUBERAFT_SHUTDOWN_DELAY].value:
      was: 5s
      is: 10s
