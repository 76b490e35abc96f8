added:
  Certificate *-peer-tls:
    apiVersion: cert-manager.io/v1
    kind: Certificate
    metadata:
      name: kv-kuberaft-peer-tls
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
    spec:
      secretName: kv-kuberaft-peer-tls
      issuerRef:
        group: cert-manager.io
        kind: Issuer
        name: authority
      duration: 2160h0m0s
      renewBefore: 720h0m0s
      privateKey:
        algorithm: ECDSA
        size: 256
        rotationPolicy: Always
      usages:
      - digital signature
      - server auth
      - client auth
      dnsNames:
      - '*.kv-kuberaft-peers.default.svc'
      - kv-kuberaft-peers.default.svc
removed:
- Secret *-peer
changed:
  Role *:
    rules[6].resourceNames:
      was:
      - kv-kuberaft-credentials
      - kv-kuberaft-administrator
      - kv-kuberaft-peer
      - kv-kuberaft-app
      is:
      - kv-kuberaft-credentials
      - kv-kuberaft-administrator
      - kv-kuberaft-app
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_PEER_SECRET]:
      was:
        name: KUBERAFT_KUBE_PEER_SECRET
        value: kv-kuberaft-peer
    spec.template.spec.containers[kuberaft].env[KUBERAFT_PEER_TLS_CERT]:
      is:
        name: KUBERAFT_PEER_TLS_CERT
        value: /etc/kuberaft/tls/peer/tls.crt
    spec.template.spec.containers[kuberaft].env[KUBERAFT_PEER_TLS_KEY]:
      is:
        name: KUBERAFT_PEER_TLS_KEY
        value: /etc/kuberaft/tls/peer/tls.key
    spec.template.spec.containers[kuberaft].env[KUBERAFT_PEER_TLS_CA]:
      is:
        name: KUBERAFT_PEER_TLS_CA
        value: /etc/kuberaft/tls/peer/ca.crt
    spec.template.spec.containers[kuberaft].env[KUBERAFT_PEER_TLS_ALLOWED_NAME]:
      is:
        name: KUBERAFT_PEER_TLS_ALLOWED_NAME
        value: kv-kuberaft-peers.default.svc
    spec.template.spec.containers[kuberaft].volumeMounts[peer-tls]:
      is:
        name: peer-tls
        mountPath: /etc/kuberaft/tls/peer
        readOnly: true
    spec.template.spec.volumes:
      is:
      - name: peer-tls
        secret:
          secretName: kv-kuberaft-peer-tls
