added:
  ClusterRole *-nodes-37a8eec1:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata:
      name: kv-kuberaft-nodes-37a8eec1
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
      - nodes
      verbs:
      - list
  ClusterRoleBinding *-nodes-37a8eec1:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata:
      name: kv-kuberaft-nodes-37a8eec1
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
    roleRef:
      apiGroup: rbac.authorization.k8s.io
      kind: ClusterRole
      name: kv-kuberaft-nodes-37a8eec1
    subjects:
    - kind: ServiceAccount
      name: kv-kuberaft
      namespace: default
changed:
  ConfigMap *-restore:
    data.pod.json.spec.affinity.nodeAffinity:
      is: {}
  StatefulSet *:
    metadata.annotations.kuberaft.io/read-nodes:
      is: 'true'
    spec.template.spec.affinity.podAntiAffinity.preferredDuringSchedulingIgnoredDuringExecution:
      was:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: kuberaft
              app.kubernetes.io/instance: kv
              app.kubernetes.io/component: member
    spec.template.spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution:
      is:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: kuberaft
            app.kubernetes.io/instance: kv
            app.kubernetes.io/component: member
    spec.template.spec.affinity.nodeAffinity:
      is: {}
    spec.template.spec.topologySpreadConstraints[0].whenUnsatisfiable:
      was: ScheduleAnyway
      is: DoNotSchedule
