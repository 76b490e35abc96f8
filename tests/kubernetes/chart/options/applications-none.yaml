applications: { app: null }
