{{- include "kuberaft.serviceAccounts" . }}
{{- $name := include "kuberaft.fullname" . }}
{{- /* The schema's limit for maxMembers, not its value: an upgrade that lowers that still has the surplus members to remove. */}}
{{- $pods := 9 }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ $name }}]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [pods]
    resourceNames:
      {{- range $i := until $pods }}
      - {{ $name }}-{{ $i }}
      {{- end }}
    verbs: [get, patch, delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    resourceNames:
      {{- range $i := until $pods }}
      - {{ $name }}-{{ $i }}
      {{- end }}
    verbs: [create]
  {{- if .Values.persistence.enabled }}
  # So that no scale-down or eviction relies on a volume that is being deleted.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    resourceNames:
      {{- range $i := until $pods }}
      - data-{{ $name }}-{{ $i }}
      {{- end }}
    # The leader notes the cluster's ID on them, so that the latch outlasts an uninstall.
    verbs: [get, patch]
  # These show that a cluster has existed, even if today's values no longer use them.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    resourceNames: [{{ include "kuberaft.backup" . }}, {{ include "kuberaft.archive" . }}]
    verbs: [get]
  {{- end }}
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ include "kuberaft.latch" . }}]
    verbs: [get, patch]
  {{- $filled := list (print $name "-credentials") (print $name "-administrator") }}
  {{- if eq (include "kuberaft.tls.peerMode" .) "auto" }}
  {{- $filled = append $filled (include "kuberaft.peerSecret" .) }}
  {{- end }}
  {{- range include "kuberaft.applications" . | fromJsonArray }}
  {{- if eq .namespace $.Release.Namespace }}
  {{- $filled = append $filled .secretName }}
  {{- end }}
  {{- end }}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: {{ toJson $filled }}
    verbs: [get, patch]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ include "kuberaft.auth.configMap" . }}]
    verbs: [get]
  {{- with include "kuberaft.auth.document" . | include "kuberaft.auth.passwordSecrets" | fromJsonArray }}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: {{ toJson . }}
    verbs: [get]
  {{- end }}
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  {{- with include "kuberaft.backup.watchedCronJobs" . | fromJsonArray }}
  # For backup.deleteStuckJobs. The names of a CronJob's runs are not known in advance.
  - apiGroups: [batch]
    resources: [cronjobs]
    resourceNames: {{ toJson . }}
    verbs: [get]
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get, delete]
  {{- end }}
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
{{ include "kuberaft.subjects" . }}
{{- if .Values.readNodeZones }}
{{- /* These objects have no namespace, so the hash tells releases of one name apart. */}}
{{- $nodes := printf "%s-nodes-%s" $name (sha256sum .Release.Namespace | trunc 8) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $nodes }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $nodes }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $nodes }}
{{ include "kuberaft.subjects" . }}
{{- end }}
