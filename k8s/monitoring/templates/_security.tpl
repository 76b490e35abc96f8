{{/* What the Pod Security Standard "restricted" asks of a container. Takes the root context and the user ID of its
image. OpenShift assigns an ID by itself, and refuses others. */}}
{{- define "monitoring.securityContext" -}}
runAsNonRoot: true
{{- if not (.root.Capabilities.APIVersions.Has "security.openshift.io/v1") }}
runAsUser: {{ .user }}
{{- end }}
allowPrivilegeEscalation: false
capabilities: { drop: [ALL] }
seccompProfile: { type: RuntimeDefault }
{{- end }}
