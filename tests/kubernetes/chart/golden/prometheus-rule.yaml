added:
  PrometheusRule *:
    apiVersion: monitoring.coreos.com/v1
    kind: PrometheusRule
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
      groups: <alerts/kuberaft.yaml, alerts/archive.yaml with runbooks at https://example.org/runbooks>
