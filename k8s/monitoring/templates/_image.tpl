{{- define "monitoring.image" -}}
{{ .registry }}/{{ .repository }}:{{ .tag }}
{{- end }}
