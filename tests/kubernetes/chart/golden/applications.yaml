added:
  Role kuberaft:kv-kuberaft-shop:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata:
      name: kuberaft:kv-kuberaft-shop
      namespace: shop
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
    rules:
    - apiGroups:
      - ''
      resources:
      - secrets
      resourceNames:
      - kv-kuberaft-shop
      verbs:
      - get
      - patch
  Role kuberaft:store:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata:
      name: kuberaft:store
      namespace: billing
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
    rules:
    - apiGroups:
      - ''
      resources:
      - secrets
      resourceNames:
      - store
      verbs:
      - get
      - patch
  RoleBinding kuberaft:kv-kuberaft-shop:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata:
      name: kuberaft:kv-kuberaft-shop
      namespace: shop
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
    roleRef:
      apiGroup: rbac.authorization.k8s.io
      kind: Role
      name: kuberaft:kv-kuberaft-shop
    subjects:
    - kind: ServiceAccount
      name: kv-kuberaft
      namespace: default
  RoleBinding kuberaft:store:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata:
      name: kuberaft:store
      namespace: billing
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
    roleRef:
      apiGroup: rbac.authorization.k8s.io
      kind: Role
      name: kuberaft:store
    subjects:
    - kind: ServiceAccount
      name: kv-kuberaft
      namespace: default
  Secret *-shop:
    apiVersion: v1
    kind: Secret
    type: Opaque
    metadata:
      name: kv-kuberaft-shop
      namespace: shop
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: application
    data:
      ETCDCTL_CACERT: L3Zhci9ydW4va3ViZXJhZnQvY2EuY3J0
      ETCDCTL_ENDPOINTS: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2YzoyMzc5
      ETCDCTL_USER: c2hvcA==
      KUBERAFT_ENDPOINTS: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2YzoyMzc5
      KUBERAFT_PASSWORD_FILE: L3Zhci9ydW4va3ViZXJhZnQvcGFzc3dvcmQ=
      KUBERAFT_TLS_CA: L3Zhci9ydW4va3ViZXJhZnQvY2EuY3J0
      KUBERAFT_USER: c2hvcA==
      endpoints: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2YzoyMzc5
      username: c2hvcA==
  Secret store:
    apiVersion: v1
    kind: Secret
    type: Opaque
    metadata:
      name: store
      namespace: billing
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: application
    data:
      ETCDCTL_CACERT: L3Zhci9ydW4va3ViZXJhZnQvY2EuY3J0
      ETCDCTL_ENDPOINTS: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2YzoyMzc5
      KUBERAFT_ENDPOINTS: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2YzoyMzc5
      KUBERAFT_TLS_CA: L3Zhci9ydW4va3ViZXJhZnQvY2EuY3J0
      KUBERAFT_TOKEN_FILE: L3Zhci9ydW4va3ViZXJhZnQvdG9rZW4=
      audience: a3Yta3ViZXJhZnQuZGVmYXVsdA==
      endpoints: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2YzoyMzc5
changed:
  ConfigMap *-access:
    data.applications.json:
      was: '[{"isDefault":true,"name":"app","namespace":"default","prefix":"","secretName":"kv-kuberaft-app"}]

        '
      is: '[{"name":"app","namespace":"default","prefix":"/app/","secretName":"kv-kuberaft-app"},{"name":"billing","namespace":"billing","prefix":"/money/","secretName":"store","serviceAccount":"billing"},{"maxBytes":"1GiB","maxKeys":2000000,"name":"shop","namespace":"shop","prefix":"/shop/","secretName":"kv-kuberaft-shop"}]

        '
