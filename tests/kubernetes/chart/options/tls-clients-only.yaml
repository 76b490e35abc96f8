tls: { enabled: true, client: { enabled: true, secretName: certificates } }
