changed:
  StatefulSet *:
    spec.template.spec.containers[kuberaft].resources.limits.memory:
      was: 1Gi
      is: 2Gi
    spec.template.spec.containers[kuberaft].resources.requests.cpu:
      was: 100m
      is: '2'
    spec.template.spec.containers[kuberaft].resources.requests.memory:
      was: 256Mi
      is: 2Gi
