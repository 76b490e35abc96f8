tls: { peer: { mode: certManager }, certManager: { issuerRef: { name: authority } } }
