changed:
  StatefulSet *:
    metadata.annotations.kuberaft.io/leader-zone:
      is: eu-west-1a
