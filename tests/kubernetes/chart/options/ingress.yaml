ingress:
  enabled: true
  className: nginx
  annotations: { a: b }
  hosts: [kv.example.com]
  tls: [{ hosts: [kv.example.com], secretName: kv-example-com }]
