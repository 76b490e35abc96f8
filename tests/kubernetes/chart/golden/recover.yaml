added:
  Job *-recover-82818f:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: kv-kuberaft-recover-82818f
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: recover
    spec:
      backoffLimit: 0
      template:
        metadata:
          labels:
            app.kubernetes.io/part-of: kv
            app.kubernetes.io/component: recover
            sidecar.istio.io/inject: 'false'
          annotations:
            linkerd.io/inject: disabled
        spec:
          restartPolicy: Never
          serviceAccountName: kv-kuberaft-recover
          enableServiceLinks: false
          securityContext:
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile:
              type: RuntimeDefault
          containers:
          - name: recover
            image: ghcr.io/kuberaft/kuberaft:VERSION
            imagePullPolicy: IfNotPresent
            args:
            - recover
            - --kube=kv-kuberaft
            - --cluster=00000000000000ab
            - --yes
            resources:
              limits:
                memory: 128Mi
              requests:
                cpu: 10m
                memory: 32Mi
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop:
                - ALL
              readOnlyRootFilesystem: true
  Role *-recover:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata:
      name: kv-kuberaft-recover
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: recover
    rules:
    - apiGroups:
      - apps
      resources:
      - statefulsets
      resourceNames:
      - kv-kuberaft
      verbs:
      - get
      - patch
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
      - delete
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
    - apiGroups:
      - ''
      resources:
      - pods
      resourceNames:
      - kv-kuberaft-recover-0
      - kv-kuberaft-recover-1
      - kv-kuberaft-recover-2
      - kv-kuberaft-recover-3
      - kv-kuberaft-recover-4
      - kv-kuberaft-recover-5
      - kv-kuberaft-recover-6
      - kv-kuberaft-recover-7
      - kv-kuberaft-recover-8
      verbs:
      - get
      - delete
    - apiGroups:
      - ''
      resources:
      - pods/log
      resourceNames:
      - kv-kuberaft-recover-0
      - kv-kuberaft-recover-1
      - kv-kuberaft-recover-2
      - kv-kuberaft-recover-3
      - kv-kuberaft-recover-4
      - kv-kuberaft-recover-5
      - kv-kuberaft-recover-6
      - kv-kuberaft-recover-7
      - kv-kuberaft-recover-8
      verbs:
      - get
    - apiGroups:
      - ''
      resources:
      - pods
      verbs:
      - create
  RoleBinding *-recover:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata:
      name: kv-kuberaft-recover
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: recover
    roleRef:
      apiGroup: rbac.authorization.k8s.io
      kind: Role
      name: kv-kuberaft-recover
    subjects:
    - kind: ServiceAccount
      name: kv-kuberaft-recover
      namespace: default
  ServiceAccount *-recover:
    apiVersion: v1
    kind: ServiceAccount
    metadata:
      name: kv-kuberaft-recover
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: recover
changed:
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_MAX_MEMBERS].value:
      was: '9'
      is: '3'
