added:
  HTTPRoute *:
    apiVersion: gateway.networking.k8s.io/v1
    kind: HTTPRoute
    metadata:
      name: kv-kuberaft
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
      annotations:
        a: b
    spec:
      parentRefs:
      - name: gateway
        namespace: infra
      hostnames:
      - kv.example.com
      rules:
      - backendRefs:
        - name: kv-kuberaft
          port: 7001
changed:
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_ALLOWED_HOSTS].value:
      was: kv-kuberaft.default,kv-kuberaft-peers.default,kv-kuberaft-leader.default,*.kv-kuberaft-peers,*.kv-kuberaft-peers.default
      is: kv-kuberaft.default,kv-kuberaft-peers.default,kv-kuberaft-leader.default,*.kv-kuberaft-peers,*.kv-kuberaft-peers.default,kv.example.com
