changed:
  NetworkPolicy *:
    spec.ingress[1].from:
      is:
      - podSelector:
          matchLabels:
            app.kubernetes.io/instance: kv
      - podSelector:
          matchLabels:
            app: shop
    spec.ingress[2].from:
      is:
      - podSelector:
          matchLabels:
            app.kubernetes.io/instance: kv
      - podSelector:
          matchLabels:
            app: shop
    spec.ingress[3].from:
      is:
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
    spec.ingress[4].from:
      is:
      - podSelector:
          matchLabels:
            app.kubernetes.io/instance: kv
      - podSelector:
          matchLabels:
            app: shop
  NetworkPolicy *-archive:
    spec.ingress[0].from:
      is:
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
