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
  NetworkPolicy *-archive:
    spec.ingress[0].ports:
      was:
      - port: ops
      - port: 15008
      is:
      - port: ops
    spec.ingress[0].from:
      was:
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
      is:
      - podSelector:
          matchLabels:
            app.kubernetes.io/instance: kv
      - namespaceSelector:
          matchLabels:
            kubernetes.io/metadata.name: monitoring
