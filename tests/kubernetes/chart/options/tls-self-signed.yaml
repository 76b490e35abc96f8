tls:
  enabled: true
  selfSigned: { enabled: true, validDays: 90, renewBeforeDays: 30, dnsNames: [kv.example.org], clusterDomain: example.local }
