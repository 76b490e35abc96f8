changed:
  StatefulSet *:
    metadata.annotations.kuberaft.io/partition:
      is: '2'
    spec.minReadySeconds:
      is: 90
