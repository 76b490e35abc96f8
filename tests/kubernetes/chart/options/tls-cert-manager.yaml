tls:
  enabled: true
  certManager:
    enabled: true
    issuerRef: { name: authority, kind: ClusterIssuer, group: cert-manager.io }
    duration: 24h
    renewBefore: 8h
    dnsNames: [kv.example.org]
    clusterDomain: example.local
