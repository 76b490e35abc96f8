auth:
  enabled: true
  roles:
    - { name: app, permissions: [{ prefix: /app/, access: readwrite }, { from: a, to: b, access: read }] }
  users:
    - { name: root, roles: [root], passwordSecret: { name: passwords, key: root } }
    - { name: ann, roles: [app], passwordSecret: { name: passwords } }
    - { name: by-certificate, roles: [app] }
  serviceAccounts:
    - { name: app, roles: [app] }
    - { name: app, namespace: other, roles: [app] }
  quotas:
    - { name: app, prefix: /app/, maxBytes: 100MiB, maxKeys: 2000000 }
  audience: kv.example.org
  tokenReview: true
  audit: writes
