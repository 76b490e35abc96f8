changed:
  NetworkPolicy *:
    spec.ingress[5].from[1].podSelector.matchLabels.app:
      was: shop
      is: gateway
