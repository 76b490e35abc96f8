{{- $mode := default "upgrade" (.Values.repairJob).mode }}
{{- if and (eq $mode "always") (not .Values.persistence.enabled) }}
{{- include "kuberaft.reject" (list $ "repairJob.mode=always needs persistence.enabled: replacing the pods would delete their data") }}
{{- end }}
{{- $isWanted := or (eq $mode "always") (and (eq $mode "upgrade") .Release.IsUpgrade) }}
{{- /* A recovery or a restore stops and starts the pods itself. */}}
{{- if and $isWanted .Values.persistence.enabled (not (or (.Values.recover).cluster .Values.restore.claim)) }}
{{- $args := list "repair-rollout" (printf "--kube=%s" (include "kuberaft.fullname" .)) }}
{{- /* A GitOps tool would create a Job again that has expired. */}}
{{- $ttl := ternary 3600 0 (eq $mode "upgrade") }}
{{- /* With the revision as its attempt, the same upgrade repeats a repair that has failed. */}}
# Only the leader replaces pods. This Job does it for a release that has none.
{{ include "kuberaft.apiJob" (dict "root" . "component" "repair" "args" $args "ttl" $ttl "attempt" .Release.Revision "rules" (include "kuberaft.repair.rules" .)) }}
{{- end }}
