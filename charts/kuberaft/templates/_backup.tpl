{{/*
What backups, the archive and the restore share. After `helm upgrade --reuse-values` from an earlier chart, `archive` and
`backupEncryption` are absent.
*/}}

{{- define "kuberaft.archive" -}}
{{- printf "%s-archive" (include "kuberaft.fullname" .) }}
{{- end }}

{{/* The component keeps the archiver out of everything that selects members. */}}
{{- define "kuberaft.archive.selectorLabels" -}}
{{ include "kuberaft.jobLabels" . }}
app.kubernetes.io/component: archive
{{- end }}

{{/* "true" if the release has an archive that the values did not ask for. It then follows the members' settings. */}}
{{- define "kuberaft.archive.isImplied" -}}
{{- if and .Values.archive (kindIs "invalid" .Values.archive.enabled) .Values.persistence.enabled }}true{{ end }}
{{- end }}

{{- define "kuberaft.archive.isEnabled" -}}
{{- if or (.Values.archive).enabled (include "kuberaft.archive.isImplied" .) }}true{{ end }}
{{- end }}

{{/* How much log each member retains for the archiver. An implied archive must not keep a small release from being installed. */}}
{{- define "kuberaft.archive.logRetention" -}}
{{- $given := .Values.archive.logRetentionBytes }}
{{- $size := include "kuberaft.bytes" .Values.persistence.size | int64 }}
{{- if not (and $given .Values.persistence.enabled (gt (include "kuberaft.bytes" (trimSuffix "B" $given) | mul 2) $size)) }}
{{- $given }}
{{- else if include "kuberaft.archive.isImplied" . }}
{{- div $size 4096 }}KiB
{{- else }}
{{- include "kuberaft.reject" (list . (printf "archive.logRetentionBytes (%s) is more than half of persistence.size (%s)" $given .Values.persistence.size)) }}
{{- $given }}
{{- end }}
{{- end }}

{{/* The encryption key's flag, mount and volume. Empty without encryption. */}}
{{- define "kuberaft.encryption.flag" -}}
{{- if (.Values.backupEncryption).secretName }}--encryption-key-file=/etc/kuberaft/encryption/key{{ end }}
{{- end }}

{{- define "kuberaft.encryption.mounts" -}}
{{- if (.Values.backupEncryption).secretName }}
- name: encryption-key
  mountPath: /etc/kuberaft/encryption
  readOnly: true
{{- end }}
{{- end }}

{{- define "kuberaft.encryption.volumes" -}}
{{- with (.Values.backupEncryption).secretName }}
- name: encryption-key
  secret:
    secretName: {{ quote . }}
    items: [{ key: {{ default "key" $.Values.backupEncryption.key | quote }}, path: key }]
    defaultMode: 0440
{{- end }}
{{- end }}

{{/* The claim of the backups or of the archive. */}}
{{- define "kuberaft.keptClaim" -}}
{{- /* Each tool has its own way to keep an object that the chart no longer renders. The user's annotations take precedence. */}}
{{- $annotations := deepCopy (default dict .persistence.annotations) }}
{{- $_ := merge $annotations (dict "helm.sh/resource-policy" "keep" "kustomize.toolkit.fluxcd.io/prune" "disabled") }}
{{- /* Otherwise a kept claim would leave the Application out of sync for good. */}}
{{- $_ := merge $annotations (dict "argocd.argoproj.io/compare-options" "IgnoreExtraneous") }}
{{- $options := get $annotations "argocd.argoproj.io/sync-options" }}
{{- range $option := list "Prune=" "Delete=" }}
{{- if not (contains $option $options) }}
{{- $options = print $options "," $option "false" | trimPrefix "," }}
{{- end }}
{{- end }}
{{- $_ := set $annotations "argocd.argoproj.io/sync-options" $options -}}
# Kept when the release is uninstalled: that is what backups are for.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .name }}
  namespace: {{ .root.Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" .root | nindent 4 }}
    app.kubernetes.io/component: {{ .component }}
  annotations:
    {{- toYaml $annotations | nindent 4 }}
spec:
  accessModes:
    {{- toYaml .persistence.accessModes | nindent 4 }}
  {{- with get (include "kuberaft.claims" .root | fromJson) .component }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests:
      {{- if not (or .persistence.size (include "kuberaft.claim.isImplied" .) (include "kuberaft.claim.all" .root | fromJson)) }}
      # Rendered without access to the cluster, where a claim of this size may exist. For a new one, set
      # {{ .component }}.persistence.size: the retention needs {{ include "kuberaft.claim.neededGi" . }}Gi at the full quota.
      {{- end }}
      storage: {{ include "kuberaft.claim.size" . }}
{{- end }}

{{- define "kuberaft.backup.check" -}}
{{- include "kuberaft.backup" . | trunc 46 | trimSuffix "-" }}-check
{{- end }}

{{/* The CronJobs whose stuck runs the leader deletes, as a JSON list. */}}
{{- define "kuberaft.backup.watchedCronJobs" -}}
{{- $names := list }}
{{- if and .Values.backup.enabled (ne (toString .Values.backup.deleteStuckJobs) "false") }}
{{- $names = list (include "kuberaft.backup" .) (and .Values.backup.check.schedule (include "kuberaft.backup.check" .)) }}
{{- end }}
{{- compact $names | toJson }}
{{- end }}
