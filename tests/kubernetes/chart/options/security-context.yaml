podSecurityContext: { runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000 }
securityContext: { privileged: false }
