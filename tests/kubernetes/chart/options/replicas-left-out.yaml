replicaCount: null
