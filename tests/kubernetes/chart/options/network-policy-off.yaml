networkPolicy: { enabled: false }
