{{- include "kuberaft.applications.check" . }}
{{- range $one := include "kuberaft.applications" . | fromJsonArray }}
---
# The leader adds the CA's certificate and the password, so that neither is in Helm's records or in Git.
apiVersion: v1
kind: Secret
type: Opaque
metadata:
  name: {{ quote .secretName }}
  namespace: {{ quote .namespace }}
  labels:
    {{- include "kuberaft.labels" $ | nindent 4 }}
    app.kubernetes.io/component: application
data:
  {{- range $key, $value := include "kuberaft.application.data" (list $ $one) | fromJson }}
  {{ $key }}: {{ b64enc $value | quote }}
  {{- end }}
{{- /* In the release's namespace, the members' own Role covers it. */}}
{{- if ne .namespace $.Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: kuberaft:{{ .secretName }}
  namespace: {{ quote .namespace }}
  labels:
    {{- include "kuberaft.labels" $ | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ quote .secretName }}]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: kuberaft:{{ .secretName }}
  namespace: {{ quote .namespace }}
  labels:
    {{- include "kuberaft.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: kuberaft:{{ .secretName }}
{{ include "kuberaft.subjects" $ }}
{{- end }}
{{- end }}
