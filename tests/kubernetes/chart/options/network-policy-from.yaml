networkPolicy:
  enabled: true
  clientFrom: [{ podSelector: { matchLabels: { app: shop } } }]
  opsFrom: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } } }]
