restore: { claim: old-archive, toRevision: 7 }
