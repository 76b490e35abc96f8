added:
  ServiceAccount other:
    apiVersion: v1
    kind: ServiceAccount
    metadata:
      name: other
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
      annotations:
        a: b
removed:
- ServiceAccount *
changed:
  RoleBinding *:
    subjects[kv-kuberaft]:
      was:
        kind: ServiceAccount
        name: kv-kuberaft
        namespace: default
    subjects[other]:
      is:
        kind: ServiceAccount
        name: other
        namespace: default
  StatefulSet *:
    spec.template.spec.serviceAccountName:
      was: kv-kuberaft
      is: other
