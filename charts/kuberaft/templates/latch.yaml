# Filled once, by the members, with the id of the cluster that they form. Not to be edited: it keeps a second cluster
# from being formed over lost volumes.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kuberaft.latch" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    app.kubernetes.io/component: latch
  {{- with .Values.restore.claim }}
  annotations:
    # Pods without data then wait for the restore, instead of forming an empty cluster.
    kuberaft.io/restore-from: {{ quote . }}
  {{- end }}
