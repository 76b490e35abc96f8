changed:
  StatefulSet *:
    metadata.annotations:
      was:
        kuberaft.io/chart-replica-count: '3'
    spec.replicas:
      was: 3
