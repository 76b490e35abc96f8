tls: { dnsNames: [kv.example.org], clusterDomain: example.local }
