{{- if .Values.metrics.serviceMonitor.enabled }}
{{- $monitors := dict "peers" (include "kuberaft.fullname" .) }}
{{- if (.Values.archive).enabled }}
{{- $_ := set $monitors "archive" (include "kuberaft.archive" .) }}
{{- end }}
{{- range $component, $name := $monitors }}
{{- with $ }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    {{- with .Values.metrics.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- /* The archiver's job is the name of its Service, so that queries on the members' job do not count it. */}}
  {{- if eq $component "peers" }}
  jobLabel: app.kubernetes.io/name
  {{- end }}
  selector:
    matchLabels:
      {{- include "kuberaft.jobLabels" . | nindent 6 }}
      app.kubernetes.io/component: {{ $component }}
  endpoints:
    - port: ops
      path: /metrics
      interval: {{ .Values.metrics.serviceMonitor.interval }}
      relabelings:
        - targetLabel: release
          replacement: {{ include "kuberaft.releaseLabel" . | quote }}
        {{- with .Values.metrics.serviceMonitor.relabelings }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.metrics.serviceMonitor.metricRelabelings }}
      metricRelabelings:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- if .Values.metrics.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "kuberaft.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    {{- with .Values.metrics.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $rules := .Files.Get "alerts/kuberaft.yaml" }}
  {{- if (.Values.backup).enabled }}
  {{- $rules = printf "%s%s" $rules (.Files.Get "alerts/backup.yaml" | splitList "groups:\n" | last | replace "BACKUP" (include "kuberaft.backup" .)) }}
  {{- end }}
  {{- if (.Values.archive).enabled }}
  {{- $rules = printf "%s%s" $rules (.Files.Get "alerts/archive.yaml" | splitList "groups:\n" | last) }}
  {{- end }}
  {{- $rules = $rules | replace "NAMESPACE" .Release.Namespace | replace "RELEASE" (include "kuberaft.releaseLabel" .) }}
  {{- $rules = $rules | replace "FULLNAME" (include "kuberaft.fullname" .) | replace "RUNBOOKS" .Values.metrics.prometheusRule.runbookUrl }}
  {{- /* The two shortest windows must hold one sample and two, even if a scrape is late. The next has 5m, and needs two. */}}
  {{- $scrape := include "kuberaft.seconds" (default "15s" .Values.metrics.serviceMonitor.interval) | int }}
  {{- if gt $scrape 120 }}
  {{- fail (printf "the alerts need a metrics.serviceMonitor.interval of at most 2m, not %s" .Values.metrics.serviceMonitor.interval) }}
  {{- end }}
  {{- if gt $scrape 48 }}
  {{- $rules = $rules | replace "[1m]" (printf "[%ds]" (div (mul 5 $scrape) 4)) | replace "[2m]" (printf "[%ds]" (div (mul 5 $scrape) 2)) }}
  {{- end }}
  {{- $numbers := deepCopy (default dict .Values.metrics.prometheusRule.thresholds) }}
  {{- $excluded := default list .Values.metrics.prometheusRule.excludeRules }}
  {{- if and (.Values.archive).enabled .Values.archive.interval $numbers.archiveSeconds (not (has "KuberaftArchiveStale" $excluded)) }}
  {{- $interval := .Values.archive.interval }}
  {{- $seconds := mulf (regexFind "^[0-9]+" $interval) (get (dict "ms" 0.001 "s" 1 "m" 60) (regexFind "[a-z]+$" $interval)) }}
  {{- if gt (mulf 2 $seconds) (float64 $numbers.archiveSeconds) }}
  {{- fail (printf "metrics.prometheusRule.thresholds.archiveSeconds must be at least twice archive.interval (%s)" $interval) }}
  {{- end }}
  {{- end }}
  {{- with ((.Values.resources).limits).memory }}
  {{- $_ := set $numbers "memoryLimitBytes" (include "kuberaft.bytes" . | int64) }}
  {{- else }}
  {{- $excluded = append $excluded "KuberaftMemoryHigh" }}
  {{- end }}
  {{- range $name, $number := $numbers }}
  {{- $rules = regexReplaceAllLiteral (printf "[0-9.]+ # %s" $name) $rules (printf "%s # %s" (toJson $number) $name) }}
  {{- end }}
  {{- if $excluded }}
  groups:
    {{- range (fromYaml $rules).groups }}
    - name: {{ .name }}
      rules:
        {{- range .rules }}
        {{- if not (has .alert $excluded) }}
        - {{ toYaml . | nindent 10 | trim }}
        {{- end }}
        {{- end }}
    {{- end }}
  {{- else }}
  {{- $rules | nindent 2 }}
  {{- end }}
{{- end }}
{{- if .Values.metrics.dashboards.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kuberaft.fullname" . }}-dashboards
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    {{- toYaml .Values.metrics.dashboards.labels | nindent 4 }}
  {{- with .Values.metrics.dashboards.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  {{- range $path, $bytes := .Files.Glob "dashboards/*.json" }}
  {{ base $path }}: |
    {{- /* Grafana keeps one dashboard for each uid. */}}
    {{- $uid := printf "kuberaft-%s" (printf "%s/%s" $.Release.Namespace (include "kuberaft.fullname" $) | sha256sum | trunc 12) }}
    {{- $bytes | toString | replace "\"uid\": \"kuberaft-cluster\"" (printf "\"uid\": %q" $uid) | nindent 4 }}
  {{- end }}
{{- end }}
