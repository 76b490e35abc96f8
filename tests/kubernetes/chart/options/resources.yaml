resources: { requests: { cpu: "2", memory: 2Gi }, limits: { memory: 2Gi } }
