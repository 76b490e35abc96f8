strictSpread: true
readNodeZones: true
affinity: { nodeAffinity: {} }
