podAnnotations: { a: b }
podLabels: { a: b }
