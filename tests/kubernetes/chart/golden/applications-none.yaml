removed:
- Secret *-app
changed:
  ConfigMap *-access:
    data.applications.json:
      was: '[{"isDefault":true,"name":"app","namespace":"default","prefix":"","secretName":"kv-kuberaft-app"}]

        '
      is: '[]

        '
  Role *:
    rules[6].resourceNames:
      was:
      - kv-kuberaft-credentials
      - kv-kuberaft-administrator
      - kv-kuberaft-peer
      - kv-kuberaft-app
      is:
      - kv-kuberaft-credentials
      - kv-kuberaft-administrator
      - kv-kuberaft-peer
