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
    spec:
      groups: <alerts/kuberaft.yaml, alerts/backup.yaml, alerts/archive.yaml with runbooks at the sections in runbooks.sed>
