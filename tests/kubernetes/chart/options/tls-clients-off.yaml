tls: { client: { enabled: false } }
