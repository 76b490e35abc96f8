{{- define "monitoring.grafanaFiles" -}}
datasources.yaml: |
  apiVersion: 1
  datasources:
    - name: Prometheus
      uid: prometheus
      type: prometheus
      access: proxy
      url: http://prometheus:9090
      isDefault: true
      jsonData:
        timeInterval: {{ .Values.scrapeInterval }}
dashboards.yaml: |
  apiVersion: 1
  providers:
    - name: kuberaft
      type: file
      # Above 10 s Grafana polls. It may get no file events for a ConfigMap.
      updateIntervalSeconds: 30
      options:
        path: /etc/dashboards
{{- end -}}
{{- if ne .Values.grafanaImage "none" -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: grafana
data:
  {{- include "monitoring.grafanaFiles" . | nindent 2 }}
---
apiVersion: v1
kind: Service
metadata:
  name: grafana
spec:
  selector: { app.kubernetes.io/name: grafana }
  ports:
    - { name: http, port: 3000 }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: grafana
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: grafana }
  template:
    metadata:
      labels: { app.kubernetes.io/name: grafana }
      annotations:
        checksum/files: {{ include "monitoring.grafanaFiles" . | sha256sum | quote }}
    spec:
      automountServiceAccountToken: false
      containers:
        - name: grafana
          image: {{ with .Values.grafanaImage }}{{ . }}{{ else }}{{ include "monitoring.image" .Values.pinned.grafana.image }}{{ end }}
          env:
            # Everybody is a viewer, and there is no administrator with a default password.
            - { name: GF_AUTH_ANONYMOUS_ENABLED, value: "true" }
            - { name: GF_AUTH_BASIC_ENABLED, value: "false" }
            - { name: GF_AUTH_DISABLE_LOGIN_FORM, value: "true" }
            - { name: GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH, value: /etc/dashboards/kuberaft.json }
            # The dashboard needs nothing from the internet.
            - { name: GF_ANALYTICS_REPORTING_ENABLED, value: "false" }
            - { name: GF_ANALYTICS_CHECK_FOR_UPDATES, value: "false" }
            - { name: GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES, value: "false" }
            - { name: GF_PLUGINS_PREINSTALL_DISABLED, value: "true" }
          ports:
            - { name: http, containerPort: 3000 }
          readinessProbe:
            httpGet: { path: /api/health, port: http }
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            requests: { cpu: 50m, memory: 192Mi }
          securityContext:
            {{- include "monitoring.securityContext" (dict "root" $ "user" 472) | nindent 12 }}
          volumeMounts:
            - { name: files, mountPath: /etc/grafana/provisioning/datasources/datasources.yaml, subPath: datasources.yaml }
            - { name: files, mountPath: /etc/grafana/provisioning/dashboards/dashboards.yaml, subPath: dashboards.yaml }
            - { name: dashboards, mountPath: /etc/dashboards }
            - { name: data, mountPath: /var/lib/grafana }
      volumes:
        - { name: files, configMap: { name: grafana } }
        - { name: dashboards, configMap: { name: {{ .Values.release }}-kuberaft-dashboards } }
        - { name: data, emptyDir: {} }
{{- end }}
