persistence: { enabled: false }
