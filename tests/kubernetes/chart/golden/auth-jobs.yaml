changed:
  ConfigMap *-access:
    data.access.yaml:
      was: '{}

        '
      is: 'enabled: true

        '
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_AUTH_REQUIRED]:
      was:
        name: KUBERAFT_AUTH_REQUIRED
        value: 'false'
