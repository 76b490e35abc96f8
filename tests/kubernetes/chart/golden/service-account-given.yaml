removed:
- ServiceAccount *
changed:
  RoleBinding *:
    subjects[kv-kuberaft]:
      was:
        kind: ServiceAccount
        name: kv-kuberaft
        namespace: default
    subjects[given]:
      is:
        kind: ServiceAccount
        name: given
        namespace: default
  StatefulSet *:
    spec.template.spec.serviceAccountName:
      was: kv-kuberaft
      is: given
