backup: { enabled: true }
