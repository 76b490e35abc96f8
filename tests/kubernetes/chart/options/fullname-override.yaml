fullnameOverride: store
