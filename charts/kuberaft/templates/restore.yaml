{{- if and .Values.persistence.enabled (include "kuberaft.restore.source" .) }}
# `kuberaft restore-release` creates this pod, so that nobody has to write it in an emergency.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kuberaft.fullname" . }}-restore
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    app.kubernetes.io/component: restore
data:
  pod.json: |
    {{- include "kuberaft.restore.pod" . | fromYaml | toJson | nindent 4 }}
{{- end }}
{{- with .Values.restore.claim }}
{{- $point := include "kuberaft.restore.point" $ | fromJsonArray }}
{{- $request := prepend $point . | toJson | sha256sum | trunc 12 }}
{{- $args := concat (list "restore-release" (print "--kube=" (include "kuberaft.fullname" $)) "--yes" (print "--request=" $request)) $point }}
---
{{ include "kuberaft.apiJob" (dict "root" $ "component" "restore" "args" $args "attempt" $.Release.Revision "rules" (include "kuberaft.restore.rules" $)) }}
{{- end }}
