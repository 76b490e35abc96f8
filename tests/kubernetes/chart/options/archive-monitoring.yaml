# On top of: network-policy-from, archive
metrics: { serviceMonitor: { enabled: true }, prometheusRule: { enabled: true } }
