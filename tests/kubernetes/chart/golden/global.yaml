changed:
  ConfigMap *-restore:
    data.pod.json.spec.containers[restore].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: mirror.example.org:5000/kuberaft/kuberaft:VERSION
    data.pod.json.spec.imagePullSecrets:
      was: []
      is:
      - name: first
  Deployment *-archive:
    spec.template.spec.containers[archive].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: mirror.example.org:5000/kuberaft/kuberaft:VERSION
    spec.template.spec.imagePullSecrets:
      is:
      - name: first
  Pod *-test:
    spec.initContainers[put].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: mirror.example.org:5000/kuberaft/kuberaft:VERSION
    spec.initContainers[get].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: mirror.example.org:5000/kuberaft/kuberaft:VERSION
    spec.initContainers[addresses].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: mirror.example.org:5000/kuberaft/kuberaft:VERSION
    spec.containers[members].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: mirror.example.org:5000/kuberaft/kuberaft:VERSION
    spec.imagePullSecrets:
      is:
      - name: first
  StatefulSet *:
    spec.template.spec.containers[kuberaft].image:
      was: ghcr.io/kuberaft/kuberaft:VERSION
      is: mirror.example.org:5000/kuberaft/kuberaft:VERSION
    spec.template.spec.imagePullSecrets:
      is:
      - name: first
