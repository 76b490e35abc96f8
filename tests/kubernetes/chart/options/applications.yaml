applications:
  app: { prefix: /app/ }
  shop: { namespace: shop, maxBytes: 1GiB, maxKeys: 2000000 }
  billing: { namespace: billing, prefix: /money/, serviceAccount: billing, secretName: store }
