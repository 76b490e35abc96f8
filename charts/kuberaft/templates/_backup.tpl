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

{{/* Refuses a pod that members would not accept as an administrator. `value` names the section that runs it. */}}
{{- define "kuberaft.admin.check" -}}
{{- $value := .value }}
{{- with .root }}
{{- $hasCredentials := include "kuberaft.admin.env" . | trim }}
{{- if and (include "kuberaft.auth.isEnabled" .) (not $hasCredentials) }}
{{- include "kuberaft.reject" (list $.root (printf "with auth.enabled, %s.enabled needs tls.peer.mode=auto or auth.adminSecretName" $value)) }}
{{- end }}
{{- if not (or $hasCredentials (eq .Values.adminAccess "network") (and (include "kuberaft.tls.client" .) .Values.tls.client.requireCertificate)) }}
{{- include "kuberaft.reject" (list $.root (printf "members give backups to administrators only: %s.enabled needs tls.peer.mode=auto, tls.client.requireCertificate=true with tls.enabled=true, or adminAccess=network" $value)) }}
{{- end }}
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

{{/* The optional flags of `snapshot restore`, each after a comma. */}}
{{- define "kuberaft.restore.flags" -}}
{{- $restore := .Values.restore }}
{{- with $restore.toRevision }}
{{- /* A number from a values file is a float, which prints with an exponent. */}}
{{- printf ", --to-revision=%v" (ternary . (int64 .) (kindIs "string" .)) }}
{{- end }}
{{- with $restore.toTime }}, {{ printf "--to-time=%s" . | quote }}{{ end }}
{{- with $restore.cluster }}, --cluster={{ . }}{{ end }}
{{- with $restore.timeline }}, --timeline={{ int64 . }}{{ end }}
{{- if $restore.acceptEnd }}, --accept-end{{ end }}
{{- with include "kuberaft.encryption.flag" . }}, {{ . }}{{ end }}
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
      {{- if not (or .persistence.size (include "kuberaft.claim.all" .root | fromJson)) }}
      # Rendered without access to the cluster, where a claim of this size may exist. For a new one, set
      # {{ .component }}.persistence.size: the retention needs {{ include "kuberaft.claim.neededGi" . }}Gi at the full quota.
      {{- end }}
      storage: {{ include "kuberaft.claim.size" . }}
{{- end }}

{{- define "kuberaft.backup.check" -}}
{{- include "kuberaft.backup" . | trunc 46 | trimSuffix "-" }}-check
{{- end }}

{{/* The CronJobs whose stuck runs the leader deletes, as a JSON list. The Role of chart 0.1.2 does not allow that; see _role.tpl. */}}
{{- define "kuberaft.backup.watchedCronJobs" -}}
{{- $names := list }}
{{- if and .Values.backup.enabled (ne (toString .Values.backup.deleteStuckJobs) "false") (not (include "kuberaft.role.hasOldRules" .)) }}
{{- $names = list (include "kuberaft.backup" .) (and .Values.backup.check.schedule (include "kuberaft.backup.check" .)) }}
{{- end }}
{{- compact $names | toJson }}
{{- end }}
