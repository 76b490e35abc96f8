testPod: { resources: { limits: { cpu: 100m, memory: 64Mi } } }
