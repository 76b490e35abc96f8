{{- range $component, $comment := dict "credentials" "The CA with its key, and the generated passwords. Each member keeps a copy on its volume, from which a reinstall restores it." "administrator" "The CA's certificate and a credential of root, for the release's Jobs and for `--kube`." }}
---
# {{ $comment }}
# Rendered without data, so that no upgrade changes what the members have put in.
apiVersion: v1
kind: Secret
type: Opaque
metadata:
  name: {{ include "kuberaft.fullname" $ }}-{{ $component }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $component }}
{{- end }}
