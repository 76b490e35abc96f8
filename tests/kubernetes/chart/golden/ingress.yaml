added:
  Ingress *:
    apiVersion: networking.k8s.io/v1
    kind: Ingress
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
      ingressClassName: nginx
      tls:
      - hosts:
        - kv.example.com
        secretName: kv-example-com
      rules:
      - host: kv.example.com
        http:
          paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: kv-kuberaft
                port:
                  name: client
changed:
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_ALLOWED_HOSTS].value:
      was: kv-kuberaft.default,kv-kuberaft-peers.default,kv-kuberaft-leader.default,*.kv-kuberaft-peers,*.kv-kuberaft-peers.default
      is: kv-kuberaft.default,kv-kuberaft-peers.default,kv-kuberaft-leader.default,*.kv-kuberaft-peers,*.kv-kuberaft-peers.default,kv.example.com
