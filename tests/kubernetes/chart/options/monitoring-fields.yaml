metrics:
  serviceMonitor:
    enabled: true
    relabelings: [{ targetLabel: region, replacement: north }]
    metricRelabelings: [{ action: drop, sourceLabels: [__name__], regex: etcd_.* }]
  prometheusRule: { enabled: true, excludeRules: [KuberaftEvenVoters] }
