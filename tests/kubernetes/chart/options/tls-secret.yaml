tls: { enabled: true, secretName: certificates, client: { requireCertificate: true }, peer: { secretName: members, allowedName: members.example.org } }
backup: { enabled: true }
waitJob: { enabled: true }
