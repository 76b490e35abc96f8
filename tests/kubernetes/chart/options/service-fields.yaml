service:
  type: LoadBalancer
  labels: { a: b }
  ipFamilyPolicy: PreferDualStack
  ipFamilies: [IPv6, IPv4]
  nodePorts: { client: 30001, etcd: 30002 }
  externalTrafficPolicy: Local
  loadBalancerClass: example.org/internal
  loadBalancerSourceRanges: [10.0.0.0/8]
