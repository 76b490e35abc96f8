changed:
  Pod *-test:
    spec.initContainers[put].resources.limits.memory:
      was: 128Mi
      is: 64Mi
    spec.initContainers[put].resources.limits.cpu:
      is: 100m
    spec.initContainers[get].resources.limits.memory:
      was: 128Mi
      is: 64Mi
    spec.initContainers[get].resources.limits.cpu:
      is: 100m
    spec.initContainers[addresses].resources.limits.memory:
      was: 128Mi
      is: 64Mi
    spec.initContainers[addresses].resources.limits.cpu:
      is: 100m
    spec.containers[members].resources.limits.memory:
      was: 128Mi
      is: 64Mi
    spec.containers[members].resources.limits.cpu:
      is: 100m
