auth: { enabled: false }
