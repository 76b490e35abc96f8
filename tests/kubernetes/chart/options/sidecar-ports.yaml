# On top of: network-policy-from
extraContainers:
  - name: proxy
    image: example.org/proxy:1
    ports: [{ containerPort: 8443 }, { containerPort: 8125, protocol: UDP }, { containerPort: 7000 }]
    securityContext: &restricted { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
initContainers:
  - { name: exporter, image: "example.org/exporter:1", restartPolicy: Always, ports: [{ containerPort: 9100 }], securityContext: *restricted }
  - { name: first, image: "example.org/first:1", ports: [{ containerPort: 9200 }], securityContext: *restricted }
