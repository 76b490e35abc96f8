# On top of: network-policy-from, sidecar-ports
networkPolicy: { sidecarFrom: [{ podSelector: { matchLabels: { app: gateway } } }] }
