added:
  ClusterRoleBinding default:kv-kuberaft:token-review:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata:
      name: default:kv-kuberaft:token-review
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
    roleRef:
      apiGroup: rbac.authorization.k8s.io
      kind: ClusterRole
      name: system:auth-delegator
    subjects:
    - kind: ServiceAccount
      name: kv-kuberaft
      namespace: default
changed:
  ConfigMap *-access:
    data.access.yaml:
      was: '{}

        '
      is: "enabled: true\nquotas:\n- maxBytes: 100MiB\n  maxKeys: 2000000\n  name: app\n  prefix: /app/\nroles:\n- name: app\n\
        \  permissions:\n  - access: readwrite\n    prefix: /app/\n  - access: read\n    from: a\n    to: b\nserviceAccounts:\n\
        - name: app\n  namespace: default\n  roles:\n  - app\n- name: app\n  namespace: other\n  roles:\n  - app\nusers:\n\
        - name: root\n  passwordSecret:\n    key: root\n    name: passwords\n  roles:\n  - root\n- name: ann\n  passwordSecret:\n\
        \    name: passwords\n  roles:\n  - app\n- name: by-certificate\n  roles:\n  - app\n"
  Role *:
    rules:
      was:
      - apiGroups:
        - apps
        resources:
        - statefulsets
        resourceNames:
        - kv-kuberaft
        verbs:
        - get
        - list
        - watch
      - apiGroups:
        - ''
        resources:
        - pods
        resourceNames:
        - kv-kuberaft-0
        - kv-kuberaft-1
        - kv-kuberaft-2
        - kv-kuberaft-3
        - kv-kuberaft-4
        - kv-kuberaft-5
        - kv-kuberaft-6
        - kv-kuberaft-7
        - kv-kuberaft-8
        verbs:
        - get
        - patch
        - delete
      - apiGroups:
        - ''
        resources:
        - pods/eviction
        resourceNames:
        - kv-kuberaft-0
        - kv-kuberaft-1
        - kv-kuberaft-2
        - kv-kuberaft-3
        - kv-kuberaft-4
        - kv-kuberaft-5
        - kv-kuberaft-6
        - kv-kuberaft-7
        - kv-kuberaft-8
        verbs:
        - create
      - apiGroups:
        - ''
        resources:
        - persistentvolumeclaims
        resourceNames:
        - data-kv-kuberaft-0
        - data-kv-kuberaft-1
        - data-kv-kuberaft-2
        - data-kv-kuberaft-3
        - data-kv-kuberaft-4
        - data-kv-kuberaft-5
        - data-kv-kuberaft-6
        - data-kv-kuberaft-7
        - data-kv-kuberaft-8
        verbs:
        - get
        - patch
      - apiGroups:
        - ''
        resources:
        - persistentvolumeclaims
        resourceNames:
        - kv-kuberaft-backup
        - kv-kuberaft-archive
        verbs:
        - get
      - apiGroups:
        - ''
        resources:
        - configmaps
        resourceNames:
        - kv-kuberaft-cluster
        verbs:
        - get
        - patch
      - apiGroups:
        - ''
        resources:
        - secrets
        resourceNames:
        - kv-kuberaft-credentials
        - kv-kuberaft-administrator
        - kv-kuberaft-peer
        - kv-kuberaft-app
        verbs:
        - get
        - patch
      - apiGroups:
        - ''
        resources:
        - configmaps
        resourceNames:
        - kv-kuberaft-access
        verbs:
        - get
      - apiGroups:
        - discovery.k8s.io
        resources:
        - endpointslices
        verbs:
        - list
        - watch
      - apiGroups:
        - ''
        resources:
        - events
        verbs:
        - create
        - patch
      is:
      - apiGroups:
        - apps
        resources:
        - statefulsets
        resourceNames:
        - kv-kuberaft
        verbs:
        - get
        - list
        - watch
      - apiGroups:
        - ''
        resources:
        - pods
        resourceNames:
        - kv-kuberaft-0
        - kv-kuberaft-1
        - kv-kuberaft-2
        - kv-kuberaft-3
        - kv-kuberaft-4
        - kv-kuberaft-5
        - kv-kuberaft-6
        - kv-kuberaft-7
        - kv-kuberaft-8
        verbs:
        - get
        - patch
        - delete
      - apiGroups:
        - ''
        resources:
        - pods/eviction
        resourceNames:
        - kv-kuberaft-0
        - kv-kuberaft-1
        - kv-kuberaft-2
        - kv-kuberaft-3
        - kv-kuberaft-4
        - kv-kuberaft-5
        - kv-kuberaft-6
        - kv-kuberaft-7
        - kv-kuberaft-8
        verbs:
        - create
      - apiGroups:
        - ''
        resources:
        - persistentvolumeclaims
        resourceNames:
        - data-kv-kuberaft-0
        - data-kv-kuberaft-1
        - data-kv-kuberaft-2
        - data-kv-kuberaft-3
        - data-kv-kuberaft-4
        - data-kv-kuberaft-5
        - data-kv-kuberaft-6
        - data-kv-kuberaft-7
        - data-kv-kuberaft-8
        verbs:
        - get
        - patch
      - apiGroups:
        - ''
        resources:
        - persistentvolumeclaims
        resourceNames:
        - kv-kuberaft-backup
        - kv-kuberaft-archive
        verbs:
        - get
      - apiGroups:
        - ''
        resources:
        - configmaps
        resourceNames:
        - kv-kuberaft-cluster
        verbs:
        - get
        - patch
      - apiGroups:
        - ''
        resources:
        - secrets
        resourceNames:
        - kv-kuberaft-credentials
        - kv-kuberaft-administrator
        - kv-kuberaft-peer
        - kv-kuberaft-app
        verbs:
        - get
        - patch
      - apiGroups:
        - ''
        resources:
        - configmaps
        resourceNames:
        - kv-kuberaft-access
        verbs:
        - get
      - apiGroups:
        - ''
        resources:
        - secrets
        resourceNames:
        - passwords
        verbs:
        - get
      - apiGroups:
        - discovery.k8s.io
        resources:
        - endpointslices
        verbs:
        - list
        - watch
      - apiGroups:
        - ''
        resources:
        - events
        verbs:
        - create
        - patch
  StatefulSet *:
    metadata.annotations.kuberaft.io/token-review:
      is: 'true'
    spec.template.spec.containers[kuberaft].env[KUBERAFT_SERVICE_ACCOUNT_AUDIENCE].value:
      was: kv-kuberaft.default
      is: kv.example.org
    spec.template.spec.containers[kuberaft].env[KUBERAFT_TOKEN_REVIEW]:
      is:
        name: KUBERAFT_TOKEN_REVIEW
        value: 'true'
    spec.template.spec.containers[kuberaft].env[KUBERAFT_AUDIT_LOG]:
      is:
        name: KUBERAFT_AUDIT_LOG
        value: '-'
    spec.template.spec.containers[kuberaft].env[KUBERAFT_AUDIT_LEVEL]:
      is:
        name: KUBERAFT_AUDIT_LEVEL
        value: writes
