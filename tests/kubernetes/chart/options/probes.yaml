probes:
  startup: { periodSeconds: 5, failureThreshold: 100 }
  liveness: { periodSeconds: 20, timeoutSeconds: 10, failureThreshold: 3 }
  readiness: { periodSeconds: 5, timeoutSeconds: 4, failureThreshold: 2 }
