changed:
  ConfigMap *-access:
    data.access.yaml:
      was: '{}

        '
      is: 'enabled: false

        '
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_AUTH_REQUIRED]:
      is:
        name: KUBERAFT_AUTH_REQUIRED
        value: 'false'
