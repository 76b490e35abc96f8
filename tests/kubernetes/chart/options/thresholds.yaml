# On top of: monitoring-fields
resources: { limits: { memory: 1.5Gi } }
metrics:
  prometheusRule:
    thresholds:
      leaderChanges: 9
      flushSeconds: 0.25
      peerSeconds: 0.05
      failuresPerSecond: 0
      quotaRatio: 0.7
      memoryRatio: 0.9
      diskFreeMiB: 2048
      certificateDays: 21
      followLagSeconds: 10
