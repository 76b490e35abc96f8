{{- if .Values.metrics.serviceMonitor.enabled }}
{{- $monitors := dict "peers" (include "kuberaft.fullname" .) }}
{{- if include "kuberaft.archive.isEnabled" . }}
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
        {{- with .Values.metrics.cluster }}
        - targetLabel: cluster
          replacement: {{ quote . }}
        {{- end }}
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
  {{- if include "kuberaft.archive.isEnabled" . }}
  {{- $rules = printf "%s%s" $rules (.Files.Get "alerts/archive.yaml" | splitList "groups:\n" | last) }}
  {{- end }}
  {{- $rules = $rules | replace "NAMESPACE" .Release.Namespace | replace "RELEASE" (include "kuberaft.releaseLabel" .) }}
  {{- /* The pages at the default address only point to sections of the manual, so link to those directly. */}}
  {{- if eq .Values.metrics.prometheusRule.runbookUrl "https://github.com/kuberaft/kuberaft/blob/main/docs/runbooks" }}
  {{- range regexFindAll "RUNBOOKS/[^|]+[|][^|]+" (.Files.Get "runbooks.sed") -1 }}
  {{- $rules = replace (splitList "|" . | first) (splitList "|" . | last) $rules }}
  {{- end }}
  {{- end }}
  {{- $rules = $rules | replace "FULLNAME" (include "kuberaft.fullname" .) | replace "RUNBOOKS" .Values.metrics.prometheusRule.runbookUrl }}
  {{- with .Values.metrics.cluster }}
  {{- $rules = $rules | replace "{namespace=" (printf "{cluster=%q, namespace=" .) | replace "labels: { " (printf "labels: { cluster: %q, " .) }}
  {{- /* The chart does not scrape the metrics of Kubernetes, and a Prometheus does not see its own external labels. */}}
  {{- $rules = regexReplaceAll "\\b(kube(let)?_\\w+)[{]cluster=[^,]+" $rules (printf "${1}{cluster=~\"%s|\"" (replace "." "[.]" .)) }}
  {{- end }}
  {{- /* A window of 1m must hold one sample, and the others two, even if a scrape is late. */}}
  {{- $scrape := include "kuberaft.seconds" (default "15s" .Values.metrics.serviceMonitor.interval) | int }}
  {{- range $window, $samples := dict "1m" 1 "2m" 2 "5m" 2 "15m" 2 "1h" 2 }}
  {{- $needed := div (mul 5 $samples $scrape) 4 }}
  {{- if gt $needed (include "kuberaft.seconds" $window | int64) }}
  {{- $rules = replace (printf "[%s]" $window) (printf "[%ds]" $needed) $rules }}
  {{- end }}
  {{- end }}
  {{- $numbers := deepCopy (default dict .Values.metrics.prometheusRule.thresholds) }}
  {{- $excluded := default list .Values.metrics.prometheusRule.excludeRules }}
  {{- if and (include "kuberaft.archive.isEnabled" .) .Values.archive.interval $numbers.archiveSeconds (not (has "KuberaftArchiveStale" $excluded)) }}
  {{- $interval := .Values.archive.interval }}
  {{- $seconds := mulf (regexFind "^[0-9]+" $interval) (get (dict "ms" 0.001 "s" 1 "m" 60) (regexFind "[a-z]+$" $interval)) }}
  {{- if gt (mulf 2 $seconds) (float64 $numbers.archiveSeconds) }}
  {{- include "kuberaft.reject" (list $ (printf "metrics.prometheusRule.thresholds.archiveSeconds must be at least twice archive.interval (%s)" $interval)) }}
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
{{- /* Grafana stops updating a provider's dashboards if two of them share a uid or a title. */}}
{{- $release := printf "%s/%s" .Release.Namespace (include "kuberaft.fullname" .) }}
{{- $uid := printf "kuberaft-%s" (sha256sum $release | trunc 12) }}
{{- $dashboard := .Files.Get "dashboards/kuberaft.json" | fromJson }}
{{- $_ := set $dashboard "uid" $uid }}
{{- $_ := set $dashboard "title" (print "kuberaft " $release) }}
{{- with .Values.metrics.dashboards.timeRange }}
{{- $_ := set $dashboard.time "from" (print "now-" .) }}
{{- end }}
{{- range $variable := $dashboard.templating.list }}
{{- with get (dict "namespace" $.Release.Namespace "release" (include "kuberaft.releaseLabel" $) "cluster" $.Values.metrics.cluster) $variable.name }}
{{- $_ := set $variable "current" (dict "text" . "value" .) }}
{{- end }}
{{- end }}
---
# Grafana's sidecar writes the keys of all labelled ConfigMaps into one folder, so this key is unique.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kuberaft.fullname" . }}-grafana
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    {{- with .Values.metrics.dashboards.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with .Values.metrics.dashboards.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  {{ $uid }}.json: |
    {{- toRawJson $dashboard | nindent 4 }}
---
# The same under a fixed key, for whatever refers to it by name: a volume, or Grafana's operator.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kuberaft.fullname" . }}-dashboards
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
  {{- with .Values.metrics.dashboards.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  kuberaft.json: |
    {{- toRawJson $dashboard | nindent 4 }}
{{- end }}
