{{- define "monitoring.prometheusFiles" -}}
prometheus.yml: |
  global:
    scrape_interval: {{ .Values.scrapeInterval }}
    evaluation_interval: {{ .Values.scrapeInterval }}
  rule_files: [rules.yml]
  scrape_configs:
    - job_name: kuberaft
      kubernetes_sd_configs:
        - role: pod
          namespaces: { names: [{{ quote .Release.Namespace }}] }
          selectors:
            - { role: pod, label: "app.kubernetes.io/instance={{ .Values.release }},app.kubernetes.io/component=member" }
      # The dashboard and the alerts expect the labels that the chart's ServiceMonitor gives.
      relabel_configs:
        - { source_labels: [__meta_kubernetes_pod_container_port_name], regex: ops, action: keep }
        - { source_labels: [__meta_kubernetes_namespace], target_label: namespace }
        - { source_labels: [__meta_kubernetes_pod_name], target_label: pod }
        - { source_labels: [__meta_kubernetes_pod_controller_name], target_label: service, replacement: "${1}-peers" }
        - { target_label: release, replacement: {{ quote .Values.release }} }
rules.yml: |
  {{- (fromYaml .Values.rules).spec | required "rules must hold kuberaft's PrometheusRule, which scripts/kind --monitoring passes" | toYaml | nindent 2 }}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: prometheus
data:
  {{- include "monitoring.prometheusFiles" . | nindent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: prometheus
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: prometheus
rules:
  - { apiGroups: [""], resources: [pods], verbs: [get, list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: prometheus
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: prometheus }
subjects:
  - { kind: ServiceAccount, name: prometheus, namespace: {{ quote .Release.Namespace }} }
---
apiVersion: v1
kind: Service
metadata:
  name: prometheus
spec:
  selector: { app.kubernetes.io/name: prometheus }
  ports:
    - { name: http, port: 9090 }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: prometheus
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: prometheus }
  template:
    metadata:
      labels: { app.kubernetes.io/name: prometheus }
      annotations:
        # Prometheus reads its files only when it starts.
        checksum/files: {{ include "monitoring.prometheusFiles" . | sha256sum | quote }}
    spec:
      serviceAccountName: prometheus
      containers:
        - name: prometheus
          image: {{ with .Values.prometheusImage }}{{ . }}{{ else }}{{ include "monitoring.image" .Values.pinned.prometheus.image }}{{ end }}
          args:
            - --config.file=/etc/prometheus/prometheus.yml
            - --storage.tsdb.path=/prometheus
            - --storage.tsdb.retention.time=1d
          ports:
            - { name: http, containerPort: 9090 }
          readinessProbe:
            httpGet: { path: /-/ready, port: http }
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            requests: { cpu: 50m, memory: 128Mi }
          securityContext:
            {{- include "monitoring.securityContext" (dict "root" $ "user" 65534) | nindent 12 }}
          volumeMounts:
            - { name: files, mountPath: /etc/prometheus }
            - { name: data, mountPath: /prometheus }
      volumes:
        - { name: files, configMap: { name: prometheus } }
        - { name: data, emptyDir: {} }
