skipChecks: { peers: true, values: true }
