metrics: { dashboards: { enabled: true, labels: { a: b }, annotations: { c: d } } }
