nameOverride: store
