# On top of: backup
metrics: { prometheusRule: { enabled: true } }
