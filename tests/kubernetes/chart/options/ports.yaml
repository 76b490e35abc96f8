ports: { client: 8001, peer: 8000, ops: 8002, etcd: 8003 }
