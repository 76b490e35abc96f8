added:
  Secret *-ca:
    apiVersion: v1
    kind: Secret
    type: kubernetes.io/tls
    metadata:
      name: kv-kuberaft-ca
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
    data:
      tls.crt: <CERTIFICATE>
      tls.key: <EC PRIVATE KEY>
  Secret *-client-tls:
    apiVersion: v1
    kind: Secret
    type: kubernetes.io/tls
    metadata:
      name: kv-kuberaft-client-tls
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
      annotations:
        kuberaft.io/not-after: <in 90 days>
        kuberaft.io/dns-names: kv-kuberaft,kv-kuberaft.default,kv-kuberaft.default.svc,kv-kuberaft.default.svc.example.local,kv-kuberaft-leader,kv-kuberaft-leader.default,kv-kuberaft-leader.default.svc,kv-kuberaft-leader.default.svc.example.local,kv-kuberaft-peers,kv-kuberaft-peers.default,kv-kuberaft-peers.default.svc,kv-kuberaft-peers.default.svc.example.local,*.kv-kuberaft-peers.default,*.kv-kuberaft-peers.default.svc,*.kv-kuberaft-peers.default.svc.example.local,localhost,kv.example.org
    data:
      ca.crt: <CERTIFICATE>
      tls.crt: <CERTIFICATE>
      tls.key: <EC PRIVATE KEY>
changed:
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
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_TLS_NAMES]:
      was:
        name: KUBERAFT_KUBE_TLS_NAMES
        value: kv-kuberaft,kv-kuberaft.default,kv-kuberaft.default.svc,kv-kuberaft.default.svc.cluster.local,kv-kuberaft-leader,kv-kuberaft-leader.default,kv-kuberaft-leader.default.svc,kv-kuberaft-leader.default.svc.cluster.local,kv-kuberaft-peers,kv-kuberaft-peers.default,kv-kuberaft-peers.default.svc,kv-kuberaft-peers.default.svc.cluster.local,*.kv-kuberaft-peers.default,*.kv-kuberaft-peers.default.svc,*.kv-kuberaft-peers.default.svc.cluster.local,localhost,127.0.0.1,::1,$(KUBERAFT_POD_IP)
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
    spec.template.spec.containers[kuberaft].volumeMounts[client-tls]:
      is:
        name: client-tls
        mountPath: /etc/kuberaft/tls/client
        readOnly: true
    spec.template.spec.volumes:
      is:
      - name: client-tls
        secret:
          secretName: kv-kuberaft-client-tls
