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
  Pod *-test:
    spec.initContainers[put].args[2]:
      was: http://kv-kuberaft:7001
      is: https://kv-kuberaft:7001
    spec.initContainers[put].env[KUBERAFT_TLS_CA]:
      is:
        name: KUBERAFT_TLS_CA
        value: /etc/kuberaft/tls/client/ca.crt
    spec.initContainers[put].volumeMounts:
      is:
      - name: client-tls
        mountPath: /etc/kuberaft/tls/client
        readOnly: true
    spec.initContainers[get].args[2]:
      was: http://kv-kuberaft:7001
      is: https://kv-kuberaft:7001
    spec.initContainers[get].env[KUBERAFT_TLS_CA]:
      is:
        name: KUBERAFT_TLS_CA
        value: /etc/kuberaft/tls/client/ca.crt
    spec.initContainers[get].volumeMounts:
      is:
      - name: client-tls
        mountPath: /etc/kuberaft/tls/client
        readOnly: true
    spec.containers[members].args:
      was:
      - status
      - --members
      - --wait
      - 2m
      - --endpoints
      - http://kv-kuberaft:7001
      is:
      - status
      - --members
      - --wait
      - 2m
      - --endpoints
      - https://kv-kuberaft:7001
      - --tls-server-name
      - kv-kuberaft
    spec.containers[members].env[KUBERAFT_TLS_CA]:
      is:
        name: KUBERAFT_TLS_CA
        value: /etc/kuberaft/tls/client/ca.crt
    spec.containers[members].volumeMounts:
      is:
      - name: client-tls
        mountPath: /etc/kuberaft/tls/client
        readOnly: true
    spec.volumes:
      is:
      - name: client-tls
        secret:
          secretName: kv-kuberaft-client-tls
  Role *:
    rules:
      was:
      - apiGroups:
        - apps
        resources:
        - statefulsets
        resourceNames:
        - kv-kuberaft
        verbs:
        - get
        - list
        - watch
      - apiGroups:
        - ''
        resources:
        - pods
        resourceNames:
        - kv-kuberaft-0
        - kv-kuberaft-1
        - kv-kuberaft-2
        - kv-kuberaft-3
        - kv-kuberaft-4
        - kv-kuberaft-5
        - kv-kuberaft-6
        - kv-kuberaft-7
        - kv-kuberaft-8
        verbs:
        - get
        - patch
        - delete
      - apiGroups:
        - ''
        resources:
        - pods/eviction
        resourceNames:
        - kv-kuberaft-0
        - kv-kuberaft-1
        - kv-kuberaft-2
        - kv-kuberaft-3
        - kv-kuberaft-4
        - kv-kuberaft-5
        - kv-kuberaft-6
        - kv-kuberaft-7
        - kv-kuberaft-8
        verbs:
        - create
      - apiGroups:
        - ''
        resources:
        - persistentvolumeclaims
        resourceNames:
        - data-kv-kuberaft-0
        - data-kv-kuberaft-1
        - data-kv-kuberaft-2
        - data-kv-kuberaft-3
        - data-kv-kuberaft-4
        - data-kv-kuberaft-5
        - data-kv-kuberaft-6
        - data-kv-kuberaft-7
        - data-kv-kuberaft-8
        verbs:
        - get
        - patch
      - apiGroups:
        - ''
        resources:
        - persistentvolumeclaims
        resourceNames:
        - kv-kuberaft-backup
        - kv-kuberaft-archive
        verbs:
        - get
      - apiGroups:
        - ''
        resources:
        - configmaps
        resourceNames:
        - kv-kuberaft-cluster
        verbs:
        - get
        - patch
      - apiGroups:
        - ''
        resources:
        - secrets
        resourceNames:
        - kv-kuberaft-peer
        verbs:
        - get
        - patch
      - apiGroups:
        - discovery.k8s.io
        resources:
        - endpointslices
        verbs:
        - list
        - watch
      - apiGroups:
        - ''
        resources:
        - events
        verbs:
        - create
        - patch
      is:
      - apiGroups:
        - apps
        resources:
        - statefulsets
        resourceNames:
        - kv-kuberaft
        verbs:
        - get
        - list
        - watch
      - apiGroups:
        - ''
        resources:
        - pods
        resourceNames:
        - kv-kuberaft-0
        - kv-kuberaft-1
        - kv-kuberaft-2
        - kv-kuberaft-3
        - kv-kuberaft-4
        - kv-kuberaft-5
        - kv-kuberaft-6
        - kv-kuberaft-7
        - kv-kuberaft-8
        verbs:
        - get
        - patch
        - delete
      - apiGroups:
        - ''
        resources:
        - pods/eviction
        resourceNames:
        - kv-kuberaft-0
        - kv-kuberaft-1
        - kv-kuberaft-2
        - kv-kuberaft-3
        - kv-kuberaft-4
        - kv-kuberaft-5
        - kv-kuberaft-6
        - kv-kuberaft-7
        - kv-kuberaft-8
        verbs:
        - create
      - apiGroups:
        - ''
        resources:
        - persistentvolumeclaims
        resourceNames:
        - data-kv-kuberaft-0
        - data-kv-kuberaft-1
        - data-kv-kuberaft-2
        - data-kv-kuberaft-3
        - data-kv-kuberaft-4
        - data-kv-kuberaft-5
        - data-kv-kuberaft-6
        - data-kv-kuberaft-7
        - data-kv-kuberaft-8
        verbs:
        - get
        - patch
      - apiGroups:
        - ''
        resources:
        - persistentvolumeclaims
        resourceNames:
        - kv-kuberaft-backup
        - kv-kuberaft-archive
        verbs:
        - get
      - apiGroups:
        - ''
        resources:
        - configmaps
        resourceNames:
        - kv-kuberaft-cluster
        verbs:
        - get
        - patch
      - apiGroups:
        - discovery.k8s.io
        resources:
        - endpointslices
        verbs:
        - list
        - watch
      - apiGroups:
        - ''
        resources:
        - events
        verbs:
        - create
        - patch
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
    spec.template.spec.containers[kuberaft].env[KUBERAFT_ENDPOINTS]:
      is:
        name: KUBERAFT_ENDPOINTS
        value: https://localhost:7001
    spec.template.spec.containers[kuberaft].env[KUBERAFT_TLS_CA]:
      is:
        name: KUBERAFT_TLS_CA
        value: /etc/kuberaft/tls/client/ca.crt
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
