added:
  Job *-restore-93cf1d:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: kv-kuberaft-restore-93cf1d
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: restore
    spec:
      backoffLimit: 0
      template:
        metadata:
          labels:
            app.kubernetes.io/part-of: kv
            app.kubernetes.io/component: restore
            sidecar.istio.io/inject: 'false'
          annotations:
            linkerd.io/inject: disabled
        spec:
          restartPolicy: Never
          serviceAccountName: kv-kuberaft-restore
          enableServiceLinks: false
          securityContext:
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile:
              type: RuntimeDefault
          containers:
          - name: restore
            image: ghcr.io/kuberaft/kuberaft:VERSION
            imagePullPolicy: IfNotPresent
            args:
            - restore-release
            - --kube=kv-kuberaft
            - --yes
            - --request=4bdf8253ad5f
            - --to-revision=7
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
  Role *-restore:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata:
      name: kv-kuberaft-restore
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: restore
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
    - apiGroups:
      - ''
      resources:
      - configmaps
      resourceNames:
      - kv-kuberaft-restore
      verbs:
      - get
    - apiGroups:
      - ''
      resources:
      - persistentvolumeclaims
      resourceNames:
      - old-archive
      verbs:
      - get
    - apiGroups:
      - ''
      resources:
      - pods
      resourceNames:
      - kv-kuberaft-restore
      verbs:
      - get
      - delete
    - apiGroups:
      - ''
      resources:
      - pods/log
      resourceNames:
      - kv-kuberaft-restore
      verbs:
      - get
    - apiGroups:
      - ''
      resources:
      - persistentvolumeclaims
      verbs:
      - create
    - apiGroups:
      - ''
      resources:
      - pods
      verbs:
      - list
  RoleBinding *-restore:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata:
      name: kv-kuberaft-restore
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: restore
    roleRef:
      apiGroup: rbac.authorization.k8s.io
      kind: Role
      name: kv-kuberaft-restore
    subjects:
    - kind: ServiceAccount
      name: kv-kuberaft-restore
      namespace: default
  ServiceAccount *-restore:
    apiVersion: v1
    kind: ServiceAccount
    metadata:
      name: kv-kuberaft-restore
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: restore
changed:
  ConfigMap *-cluster:
    metadata.annotations:
      is:
        kuberaft.io/restore-from: old-archive
  ConfigMap *-restore:
    data.pod.json.spec.volumes[restored].persistentVolumeClaim.claimName:
      was: kv-kuberaft-archive
      is: old-archive
