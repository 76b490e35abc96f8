waitJob: { enabled: true, timeoutSeconds: 600, resources: { limits: { memory: 64Mi } } }
