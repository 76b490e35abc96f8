{{- $auth := default dict .Values.auth }}
{{- $roles := list "root" }}
{{- range $auth.roles }}
{{- if has .name $roles }}
{{- include "kuberaft.reject" (list $ (printf "auth.roles: the role %q exists already" .name)) }}
{{- end }}
{{- $roles = append $roles .name }}
{{- end }}
{{- range $holder := concat (default list $auth.users) (default list $auth.serviceAccounts) }}
{{- range .roles }}
{{- if not (has . $roles) }}
{{- include "kuberaft.reject" (list $ (printf "auth: %q has the role %q, which is not in auth.roles" $holder.name .)) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and (eq .Values.adminAccess "network") (not (include "kuberaft.auth.isOpen" .)) }}
{{- include "kuberaft.reject" (list $ "adminAccess=network has no effect unless auth.enabled=false: remove it, and use `--kube` or a user with the role root") }}
{{- end }}
# The leader applies it within seconds of a change; no pod restarts.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kuberaft.auth.configMap" $ }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" $ | nindent 4 }}
data:
  access.yaml: |
    {{- include "kuberaft.auth.document" . | default "{}" | nindent 4 }}
  applications.json: |
    {{- include "kuberaft.applications" . | nindent 4 }}
{{- if include "kuberaft.auth.bindsReviews" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Release.Namespace }}:{{ include "kuberaft.fullname" . }}:token-review
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:auth-delegator
{{ include "kuberaft.subjects" . }}
{{- end }}
