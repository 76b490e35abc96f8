{{- /*
Renders nothing. Two copies of the chart in one release can get the same names, if the release's name contains both aliases or is
so long that they are truncated. Their pods would then mix. Dependencies share nothing but `.Release`, so each records its names there.
*/}}
{{- if include "kuberaft.isDependency" . }}
{{- $names := dict }}
{{- range $suffix := list "" "-peers" "-leader" "-archive" }}
{{- $_ := set $names (print "the name " (include "kuberaft.fullname" $) $suffix) "fullnameOverride" }}
{{- end }}
{{- $_ := set $names (print "the label app.kubernetes.io/name=" (include "kuberaft.name" .)) "nameOverride" }}
{{- if .Values.backup.enabled }}
{{- $_ := set $names (print "the CronJob " (include "kuberaft.backup" .)) "fullnameOverride" }}
{{- end }}
{{- $own := dir .Template.BasePath }}
{{- range $name, $value := $names }}
{{- $key := print "kuberaft: " $name }}
{{- $owner := get $.Release $key | default $own }}
{{- if ne $owner $own }}
{{- include "kuberaft.reject" (list $ (printf "%s and %s both get %s: give one of them another %s" $own $owner $name $value)) }}
{{- end }}
{{- $_ := set $.Release $key $own }}
{{- end }}
{{- end }}
