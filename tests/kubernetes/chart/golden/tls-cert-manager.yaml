added:
  Certificate *-client-tls:
    apiVersion: cert-manager.io/v1
    kind: Certificate
    metadata:
      name: kv-kuberaft-client-tls
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
    spec:
      secretName: kv-kuberaft-client-tls
      issuerRef:
        group: cert-manager.io
        kind: ClusterIssuer
        name: authority
      duration: 24h
      renewBefore: 8h
      privateKey:
        algorithm: ECDSA
        size: 256
        rotationPolicy: Always
      usages:
      - digital signature
      - server auth
      - client auth
      dnsNames:
      - kv-kuberaft
      - kv-kuberaft.default
      - kv-kuberaft.default.svc
      - kv-kuberaft.default.svc.example.local
      - kv-kuberaft-leader
      - kv-kuberaft-leader.default
      - kv-kuberaft-leader.default.svc
      - kv-kuberaft-leader.default.svc.example.local
      - kv-kuberaft-peers
      - kv-kuberaft-peers.default
      - kv-kuberaft-peers.default.svc
      - kv-kuberaft-peers.default.svc.example.local
      - '*.kv-kuberaft-peers.default'
      - '*.kv-kuberaft-peers.default.svc'
      - '*.kv-kuberaft-peers.default.svc.example.local'
      - localhost
      - kv.example.org
      ipAddresses:
      - 127.0.0.1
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
        kind: ClusterIssuer
        name: authority
      duration: 24h
      renewBefore: 8h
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
  Service *:
    spec.ports[client].appProtocol:
      is: https
    spec.ports[etcd].appProtocol:
      is: https
  Service *-leader:
    spec.ports[client].appProtocol:
      is: https
    spec.ports[etcd].appProtocol:
      is: https
  Service *-peers:
    spec.ports[client].appProtocol:
      is: https
    spec.ports[etcd].appProtocol:
      is: https
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_PEER_SECRET]:
      was:
        name: KUBERAFT_KUBE_PEER_SECRET
        value: kv-kuberaft-peer
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_TLS_NAMES]:
      was:
        name: KUBERAFT_KUBE_TLS_NAMES
        value: kv-kuberaft,kv-kuberaft.default,kv-kuberaft.default.svc,kv-kuberaft.default.svc.cluster.local,kv-kuberaft-leader,kv-kuberaft-leader.default,kv-kuberaft-leader.default.svc,kv-kuberaft-leader.default.svc.cluster.local,kv-kuberaft-peers,kv-kuberaft-peers.default,kv-kuberaft-peers.default.svc,kv-kuberaft-peers.default.svc.cluster.local,*.kv-kuberaft-peers.default,*.kv-kuberaft-peers.default.svc,*.kv-kuberaft-peers.default.svc.cluster.local,localhost,127.0.0.1,::1,$(KUBERAFT_POD_IP)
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
    spec.template.spec.containers[kuberaft].env[KUBERAFT_CLIENT_TLS_CERT]:
      is:
        name: KUBERAFT_CLIENT_TLS_CERT
        value: /etc/kuberaft/tls/client/tls.crt
    spec.template.spec.containers[kuberaft].env[KUBERAFT_CLIENT_TLS_KEY]:
      is:
        name: KUBERAFT_CLIENT_TLS_KEY
        value: /etc/kuberaft/tls/client/tls.key
    spec.template.spec.containers[kuberaft].env[KUBERAFT_CLIENT_TLS_CLIENT_CA]:
      is:
        name: KUBERAFT_CLIENT_TLS_CLIENT_CA
        value: /etc/kuberaft/tls/client/ca.crt
    spec.template.spec.containers[kuberaft].env[KUBERAFT_TLS_CA]:
      is:
        name: KUBERAFT_TLS_CA
        value: /etc/kuberaft/tls/client/ca.crt
    spec.template.spec.containers[kuberaft].env[KUBERAFT_CLIENT_TLS_REQUIRE]:
      is:
        name: KUBERAFT_CLIENT_TLS_REQUIRE
        value: tls
    spec.template.spec.containers[kuberaft].env[KUBERAFT_ENDPOINTS]:
      is:
        name: KUBERAFT_ENDPOINTS
        value: https://localhost:7001
    spec.template.spec.containers[kuberaft].volumeMounts[peer-tls]:
      is:
        name: peer-tls
        mountPath: /etc/kuberaft/tls/peer
        readOnly: true
    spec.template.spec.containers[kuberaft].volumeMounts[client-tls]:
      is:
        name: client-tls
        mountPath: /etc/kuberaft/tls/client
        readOnly: true
    spec.template.spec.volumes:
      is:
      - name: peer-tls
        secret:
          secretName: kv-kuberaft-peer-tls
      - name: client-tls
        secret:
          secretName: kv-kuberaft-client-tls
