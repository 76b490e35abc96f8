added:
  ServiceMonitor *:
    apiVersion: monitoring.coreos.com/v1
    kind: ServiceMonitor
    metadata:
      name: kv-kuberaft
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        a: b
    spec:
      jobLabel: app.kubernetes.io/name
      selector:
        matchLabels:
          app.kubernetes.io/name: kuberaft
          app.kubernetes.io/instance: kv
          app.kubernetes.io/component: peers
      endpoints:
      - port: ops
        path: /metrics
        interval: 30s
        relabelings:
        - targetLabel: release
          replacement: kv
  ServiceMonitor *-archive:
    apiVersion: monitoring.coreos.com/v1
    kind: ServiceMonitor
    metadata:
      name: kv-kuberaft-archive
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        a: b
    spec:
      selector:
        matchLabels:
          app.kubernetes.io/name: kuberaft
          app.kubernetes.io/instance: kv
          app.kubernetes.io/component: archive
      endpoints:
      - port: ops
        path: /metrics
        interval: 30s
        relabelings:
        - targetLabel: release
          replacement: kv
