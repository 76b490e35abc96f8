# The values of `etcd` come from docs/helm-dependency.md.
global: { imageRegistry: null, imagePullSecrets: "", team: { name: shop } }
eventStore: { enabled: true, replicaCount: 1, backup: { enabled: true, suspend: true } }
etcdctlImage: ""
