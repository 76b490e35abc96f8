changed:
  ConfigMap *-restore:
    data.pod.json.spec.containers[restore].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: registry.example.org/kuberaft/kuberaft@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    data.pod.json.spec.imagePullSecrets:
      was: []
      is:
      - name: second
  Deployment *-archive:
    spec.template.spec.containers[archive].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: registry.example.org/kuberaft/kuberaft@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    spec.template.spec.imagePullSecrets:
      is:
      - name: second
  Pod *-test:
    spec.initContainers[put].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: registry.example.org/kuberaft/kuberaft@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    spec.initContainers[get].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: registry.example.org/kuberaft/kuberaft@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    spec.initContainers[addresses].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: registry.example.org/kuberaft/kuberaft@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    spec.containers[members].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: registry.example.org/kuberaft/kuberaft@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    spec.imagePullSecrets:
      is:
      - name: second
  StatefulSet *:
    spec.template.spec.containers[kuberaft].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: registry.example.org/kuberaft/kuberaft@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    spec.template.spec.imagePullSecrets:
      is:
      - name: second
