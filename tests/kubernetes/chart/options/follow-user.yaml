# On top of: follow
follow:
  tls: { secretName: etcd-client, clientCertificate: true, serverName: etcd.example.org }
  user: root
  passwordSecret: { name: etcd, key: root-password }
  verifyInterval: 1h
