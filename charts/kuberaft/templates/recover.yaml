{{- with (.Values.recover).cluster }}
{{- if not $.Values.persistence.enabled }}
{{- include "kuberaft.reject" (list $ "recover.cluster needs persistence.enabled") }}
{{- end }}
{{- $args := list "recover" (printf "--kube=%s" (include "kuberaft.fullname" $)) (printf "--cluster=%s" .) "--yes" }}
{{ include "kuberaft.apiJob" (dict "root" $ "component" "recover" "args" $args "rules" (include "kuberaft.recover.rules" $)) }}
{{- end }}
