{{/* `helm upgrade --reuse-values` from an earlier chart has no `auth`, hence the defaults. */}}

{{/* What the values declare, as the document that the leader applies. Empty if they declare nothing. */}}
{{- define "kuberaft.auth.document" -}}
{{- $auth := default dict .Values.auth }}
{{- $document := dict }}
{{- if kindIs "bool" $auth.enabled }}
{{- $_ := set $document "enabled" $auth.enabled }}
{{- end }}
{{- $accounts := list }}
{{- range $auth.serviceAccounts }}
{{- $accounts = append $accounts (merge (deepCopy .) (dict "namespace" $.Release.Namespace)) }}
{{- end }}
{{- range $field, $given := dict "roles" $auth.roles "users" $auth.users "serviceAccounts" $accounts "quotas" $auth.quotas }}
{{- if $given }}
{{- $_ := set $document $field $given }}
{{- end }}
{{- end }}
{{- with $document }}
{{- toYaml . }}
{{- end }}
{{- end }}

{{- define "kuberaft.auth.configMap" -}}
{{- printf "%s-access" (include "kuberaft.fullname" .) }}
{{- end }}

{{- define "kuberaft.auth.isEnabled" -}}
{{- if (default dict .Values.auth).enabled }}true{{ end }}
{{- end }}

{{/* Empty if members accept no service accounts. Each release has its own, so that a token for one opens no other. */}}
{{- define "kuberaft.auth.audience" -}}
{{- $auth := default dict .Values.auth }}
{{- if or $auth.enabled $auth.serviceAccounts $auth.audience $auth.tokenReview }}
{{- default (printf "%s.%s" (include "kuberaft.fullname" .) .Release.Namespace) $auth.audience }}
{{- end }}
{{- end }}

{{- define "kuberaft.auth.memberEnv" -}}
{{- $auth := default dict .Values.auth }}
{{- if include "kuberaft.auth.document" . }}
- name: KUBERAFT_AUTH_CONFIGMAP
  value: {{ include "kuberaft.auth.configMap" . }}
{{- end }}
{{- if $auth.enabled }}
- name: KUBERAFT_AUTH_REQUIRED
  value: "true"
{{- end }}
{{- with include "kuberaft.auth.audience" . }}
- name: KUBERAFT_SERVICE_ACCOUNT_AUDIENCE
  value: {{ . | quote }}
{{- end }}
{{- if $auth.tokenReview }}
- name: KUBERAFT_TOKEN_REVIEW
  value: "true"
{{- end }}
{{- with $auth.audit }}
- name: KUBERAFT_AUDIT_LOG
  value: "-"
- name: KUBERAFT_AUDIT_LEVEL
  value: {{ . }}
{{- end }}
{{- end }}

{{/* The user of the release's jobs, if they have one. */}}
{{- define "kuberaft.auth.adminEnv" -}}
{{- with (default dict .Values.auth).adminSecretName }}
- name: KUBERAFT_USER
  valueFrom:
    secretKeyRef: { name: {{ . }}, key: username }
- name: KUBERAFT_PASSWORD
  valueFrom:
    secretKeyRef: { name: {{ . }}, key: password }
{{- end }}
{{- end }}
