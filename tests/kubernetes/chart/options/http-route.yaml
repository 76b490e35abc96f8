httpRoute:
  enabled: true
  parentRefs: [{ name: gateway, namespace: infra }]
  hostnames: [kv.example.com]
  annotations: { a: b }
