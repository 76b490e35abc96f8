changed:
  Service *-peers:
    metadata.annotations:
      was:
        kuberaft.io/chart-replica-count: '3'
  StatefulSet *:
    metadata.annotations.kuberaft.io/chart-replica-count:
      was: '3'
    spec.replicas:
      was: 3
