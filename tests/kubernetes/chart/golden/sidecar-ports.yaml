changed:
  NetworkPolicy *:
    spec.ingress:
      was:
      - ports:
        - port: peer
        from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: kuberaft
              app.kubernetes.io/instance: kv
              app.kubernetes.io/component: member
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: kuberaft
              app.kubernetes.io/instance: kv
              app.kubernetes.io/component: recover
      - ports:
        - port: client
        from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: kv
        - podSelector:
            matchLabels:
              app: shop
      - ports:
        - port: etcd
        from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: kv
        - podSelector:
            matchLabels:
              app: shop
      - ports:
        - port: ops
        from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: kv
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
        - ipBlock:
            cidr: 169.254.7.127/32
        - ipBlock:
            cidr: fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128
      - ports:
        - port: 15008
        from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: kv
        - podSelector:
            matchLabels:
              app: shop
      is:
      - ports:
        - port: peer
        from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: kuberaft
              app.kubernetes.io/instance: kv
              app.kubernetes.io/component: member
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: kuberaft
              app.kubernetes.io/instance: kv
              app.kubernetes.io/component: recover
      - ports:
        - port: client
        from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: kv
        - podSelector:
            matchLabels:
              app: shop
      - ports:
        - port: etcd
        from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: kv
        - podSelector:
            matchLabels:
              app: shop
      - ports:
        - port: ops
        from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: kv
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
        - ipBlock:
            cidr: 169.254.7.127/32
        - ipBlock:
            cidr: fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128
      - ports:
        - port: 15008
        from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: kv
        - podSelector:
            matchLabels:
              app: shop
      - ports:
        - port: 8443
          protocol: TCP
        - port: 8125
          protocol: UDP
        - port: 9100
          protocol: TCP
        from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: kv
        - podSelector:
            matchLabels:
              app: shop
  StatefulSet *:
    spec.template.spec.containers[proxy]:
      is:
        image: example.org/proxy:1
        name: proxy
        ports:
        - containerPort: 8443
        - containerPort: 8125
          protocol: UDP
        - containerPort: 7000
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
    spec.template.spec.initContainers:
      is:
      - image: example.org/exporter:1
        name: exporter
        ports:
        - containerPort: 9100
        restartPolicy: Always
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
      - image: example.org/first:1
        name: first
        ports:
        - containerPort: 9200
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
