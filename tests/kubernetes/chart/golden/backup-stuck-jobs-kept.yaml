changed:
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
  StatefulSet *:
    metadata.annotations.kuberaft.io/cron-jobs:
      was: kv-kuberaft-backup
