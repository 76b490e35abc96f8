{{- /* See kuberaft.claims. The values no longer say anything about these claims but their annotations. */}}
{{- range $component, $_ := include "kuberaft.claims" . | fromJson }}
{{- if not (include "kuberaft.claim.isUsed" (list $ $component)) }}
{{- $claim := dict "root" $ "name" (include (print "kuberaft." $component) $) "component" $component }}
{{- $live := (include "kuberaft.claim.live" $claim | fromJson).spec }}
{{- $given := ((get $.Values $component | default dict).persistence).annotations | default dict }}
{{- /* Otherwise Flux would create the claim again as soon as somebody has deleted it. */}}
{{- $annotations := merge (dict "helm.toolkit.fluxcd.io/driftDetection" "disabled") $given }}
{{- $persistence := dict "annotations" $annotations "accessModes" $live.accessModes "size" $live.resources.requests.storage }}
---
{{ include "kuberaft.keptClaim" (set $claim "persistence" $persistence) }}
{{- end }}
{{- end }}
