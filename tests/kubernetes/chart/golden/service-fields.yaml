changed:
  Service *:
    metadata.labels.a:
      is: b
    spec.type:
      was: ClusterIP
      is: LoadBalancer
    spec.ports[client].nodePort:
      is: 30001
    spec.ports[etcd].nodePort:
      is: 30002
    spec.ipFamilyPolicy:
      is: PreferDualStack
    spec.ipFamilies:
      is:
      - IPv6
      - IPv4
    spec.loadBalancerClass:
      is: example.org/internal
    spec.loadBalancerSourceRanges:
      is:
      - 10.0.0.0/8
    spec.externalTrafficPolicy:
      is: Local
  Service *-archive:
    spec.ipFamilyPolicy:
      is: PreferDualStack
    spec.ipFamilies:
      is:
      - IPv6
      - IPv4
  Service *-leader:
    spec.ipFamilyPolicy:
      is: PreferDualStack
    spec.ipFamilies:
      is:
      - IPv6
      - IPv4
  Service *-peers:
    spec.ipFamilyPolicy:
      is: PreferDualStack
    spec.ipFamilies:
      is:
      - IPv6
      - IPv4
