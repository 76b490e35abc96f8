added:
  Job *-wait:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: kv-kuberaft-wait
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: wait
      annotations:
        helm.sh/hook: post-install,post-upgrade,post-rollback
        helm.sh/hook-weight: '-100'
        helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 615
      template:
        metadata:
          labels:
            app.kubernetes.io/name: kuberaft
            app.kubernetes.io/instance: kv
            app.kubernetes.io/component: wait
        spec:
          restartPolicy: Never
          serviceAccountName: kv-kuberaft-wait
          enableServiceLinks: false
          securityContext:
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile:
              type: RuntimeDefault
          containers:
          - name: wait
            image: ghcr.io/kuberaft/kuberaft:VERSION
            imagePullPolicy: IfNotPresent
            args:
            - status
            - --wait=600s
            - --statefulset=kv-kuberaft
            - --endpoints=https://kv-kuberaft:7001
            - --output=table
            resources:
              limits:
                memory: 64Mi
              requests:
                cpu: 10m
                memory: 32Mi
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop:
                - ALL
              readOnlyRootFilesystem: true
  Role *-wait:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata:
      name: kv-kuberaft-wait
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: wait
    rules:
    - apiGroups:
      - apps
      resources:
      - statefulsets
      resourceNames:
      - kv-kuberaft
      verbs:
      - get
    - apiGroups:
      - ''
      resources:
      - configmaps
      resourceNames:
      - kv-kuberaft-access
      - kv-kuberaft-cluster
      verbs:
      - get
    - apiGroups:
      - ''
      resources:
      - secrets
      resourceNames:
      - kv-kuberaft-administrator
      verbs:
      - get
  RoleBinding *-wait:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata:
      name: kv-kuberaft-wait
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: wait
    roleRef:
      apiGroup: rbac.authorization.k8s.io
      kind: Role
      name: kv-kuberaft-wait
    subjects:
    - kind: ServiceAccount
      name: kv-kuberaft-wait
      namespace: default
  ServiceAccount *-wait:
    apiVersion: v1
    kind: ServiceAccount
    metadata:
      name: kv-kuberaft-wait
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: wait
