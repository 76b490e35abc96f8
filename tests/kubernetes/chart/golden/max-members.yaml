changed:
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_MAX_MEMBERS].value:
      was: '9'
      is: '3'
