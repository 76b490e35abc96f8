# On top of: archive, monitoring-fields
archive: { interval: 5m }
metrics: { prometheusRule: { thresholds: { archiveSeconds: 600 } } }
