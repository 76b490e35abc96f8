changed:
  Pod *-test:
    spec.initContainers[put].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: example.org/kuberaft:1
    spec.initContainers[put].imagePullPolicy:
      was: IfNotPresent
      is: Always
    spec.initContainers[get].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: example.org/kuberaft:1
    spec.initContainers[get].imagePullPolicy:
      was: IfNotPresent
      is: Always
    spec.containers[members].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: example.org/kuberaft:1
    spec.containers[members].imagePullPolicy:
      was: IfNotPresent
      is: Always
  StatefulSet *:
    spec.template.spec.containers[kuberaft].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: example.org/kuberaft:1
    spec.template.spec.containers[kuberaft].imagePullPolicy:
      was: IfNotPresent
      is: Always
