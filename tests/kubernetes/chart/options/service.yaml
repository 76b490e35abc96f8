service: { type: LoadBalancer, annotations: { a: b } }
leaderService: { annotations: { c: d } }
