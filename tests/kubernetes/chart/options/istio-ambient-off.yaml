# On top of: network-policy-from
networkPolicy: { istioAmbient: false }
