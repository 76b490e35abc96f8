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
