tls: { enabled: true }
