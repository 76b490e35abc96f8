archive: { enabled: false }
