changed:
  ConfigMap *-restore:
    data.pod.json.spec.containers[restore].resources.limits.memory:
      was: 1Gi
      is: 2Gi
    data.pod.json.spec.containers[restore].resources.requests.cpu:
      was: 100m
      is: '2'
    data.pod.json.spec.containers[restore].resources.requests.memory:
      was: 256Mi
      is: 2Gi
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
