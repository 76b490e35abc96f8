changed:
  ConfigMap *-restore:
    data.pod.json.spec.containers[restore].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: example.org/kuberaft:1
    data.pod.json.spec.containers[restore].imagePullPolicy:
      was: IfNotPresent
      is: Always
  Deployment *-archive:
    spec.template.spec.containers[archive].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: example.org/kuberaft:1
    spec.template.spec.containers[archive].imagePullPolicy:
      was: IfNotPresent
      is: Always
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
    spec.initContainers[addresses].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: example.org/kuberaft:1
    spec.initContainers[addresses].imagePullPolicy:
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
