metrics: { serviceMonitor: { enabled: true, interval: 30s, labels: { a: b } } }
