metrics: { prometheusRule: { enabled: true, labels: { a: b }, runbookUrl: https://example.org/runbooks } }
