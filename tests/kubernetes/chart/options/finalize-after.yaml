upgrade: { finalizeAfter: manual }
