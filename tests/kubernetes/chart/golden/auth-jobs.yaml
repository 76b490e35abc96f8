added:
  ConfigMap *-access:
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: kv-kuberaft-access
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
    data:
      access.yaml: 'enabled: true

        '
changed:
  CronJob *-backup:
    spec.jobTemplate.spec.template.spec.containers[backup].env[KUBERAFT_USER]:
      is:
        name: KUBERAFT_USER
        valueFrom:
          secretKeyRef:
            name: admin
            key: username
    spec.jobTemplate.spec.template.spec.containers[backup].env[KUBERAFT_PASSWORD]:
      is:
        name: KUBERAFT_PASSWORD
        valueFrom:
          secretKeyRef:
            name: admin
            key: password
  Pod *-test:
    spec.securityContext.fsGroup:
      is: 65532
    spec.securityContext.fsGroupChangePolicy:
      is: OnRootMismatch
    spec.initContainers[put].env[KUBERAFT_USER]:
      is:
        name: KUBERAFT_USER
        valueFrom:
          secretKeyRef:
            name: admin
            key: username
    spec.initContainers[put].env[KUBERAFT_PASSWORD]:
      is:
        name: KUBERAFT_PASSWORD
        valueFrom:
          secretKeyRef:
            name: admin
            key: password
    spec.initContainers[get].env[KUBERAFT_USER]:
      is:
        name: KUBERAFT_USER
        valueFrom:
          secretKeyRef:
            name: admin
            key: username
    spec.initContainers[get].env[KUBERAFT_PASSWORD]:
      is:
        name: KUBERAFT_PASSWORD
        valueFrom:
          secretKeyRef:
            name: admin
            key: password
    spec.containers[members].env[KUBERAFT_USER]:
      is:
        name: KUBERAFT_USER
        valueFrom:
          secretKeyRef:
            name: admin
            key: username
    spec.containers[members].env[KUBERAFT_PASSWORD]:
      is:
        name: KUBERAFT_PASSWORD
        valueFrom:
          secretKeyRef:
            name: admin
            key: password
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
        - discovery.k8s.io
        resources:
        - endpointslices
        verbs:
        - list
        - watch
      - apiGroups:
        - batch
        resources:
        - cronjobs
        resourceNames:
        - kv-kuberaft-backup
        verbs:
        - get
      - apiGroups:
        - batch
        resources:
        - jobs
        verbs:
        - get
        - delete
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
        - batch
        resources:
        - cronjobs
        resourceNames:
        - kv-kuberaft-backup
        verbs:
        - get
      - apiGroups:
        - batch
        resources:
        - jobs
        verbs:
        - get
        - delete
      - apiGroups:
        - ''
        resources:
        - events
        verbs:
        - create
        - patch
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_AUTH_CONFIGMAP]:
      is:
        name: KUBERAFT_AUTH_CONFIGMAP
        value: kv-kuberaft-access
    spec.template.spec.containers[kuberaft].env[KUBERAFT_AUTH_REQUIRED]:
      is:
        name: KUBERAFT_AUTH_REQUIRED
        value: 'true'
