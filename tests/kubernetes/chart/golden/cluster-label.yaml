added:
  ConfigMap *-dashboards:
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: kv-kuberaft-dashboards
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
    data:
      kuberaft.json: <dashboards/kuberaft.json as kuberaft-4eb0195281df, 'kuberaft default/kv-kuberaft', showing default/kv/east
        from now-6h>
  ConfigMap *-grafana:
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: kv-kuberaft-grafana
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        grafana_dashboard: '1'
    data:
      kuberaft-4eb0195281df.json: <dashboards/kuberaft.json as kuberaft-4eb0195281df, 'kuberaft default/kv-kuberaft', showing
        default/kv/east from now-6h>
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
        interval: 15s
        relabelings:
        - targetLabel: release
          replacement: kv
        - targetLabel: cluster
          replacement: east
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
    spec:
      selector:
        matchLabels:
          app.kubernetes.io/name: kuberaft
          app.kubernetes.io/instance: kv
          app.kubernetes.io/component: archive
      endpoints:
      - port: ops
        path: /metrics
        interval: 15s
        relabelings:
        - targetLabel: release
          replacement: kv
        - targetLabel: cluster
          replacement: east
