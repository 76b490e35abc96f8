archive: { enabled: true }
