# The release of kuberaft, in the same namespace. It needs metrics.dashboards.enabled.
release: kv
# That release's PrometheusRule, as text. There is no operator here to read it from the cluster.
rules: ""
# Short, so that an election shows within seconds.
scrapeInterval: 5s
# Whole references, which replace the pinned images. `none` leaves Grafana out.
prometheusImage: ""
grafanaImage: ""
# Dependabot finds and updates an image only in this form.
pinned:
  prometheus:
    image:
      registry: docker.io
      repository: prom/prometheus
      tag: v3.5.0@sha256:63805ebb8d2b3920190daf1cb14a60871b16fd38bed42b857a3182bc621f4996
  grafana:
    image:
      registry: docker.io
      repository: grafana/grafana
      tag: 12.3.1@sha256:2175aaa91c96733d86d31cf270d5310b278654b03f5718c59de12a865380a31f
