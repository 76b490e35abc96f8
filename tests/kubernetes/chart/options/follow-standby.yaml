# On top of: auth
follow:
  endpoints: ["https://east.example.org:7001"]
  tls: { secretName: east }
  peerSecret: { name: east, key: peer }
