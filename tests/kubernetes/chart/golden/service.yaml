changed:
  Service *:
    metadata.annotations:
      is:
        a: b
    spec.type:
      was: ClusterIP
      is: LoadBalancer
  Service *-leader:
    metadata.annotations:
      is:
        c: d
