{{/*
"true" if `helm upgrade --reuse-values` has replaced this chart's defaults with those of a chart without applications. `app` is then
missing although nobody has removed it. No single value shows that, because a user may set any new one, or remove it with null.
*/}}
{{- define "kuberaft.applications.hasOldDefaults" -}}
{{- $hasNew := list (hasKey .Values.tls "dnsNames") (hasKey .Values.tls "clusterDomain") (hasKey .Values.restore "claim") }}
{{- $hasOld := hasKey (default dict .Values.auth) "adminSecretName" }}
{{- if or (not (has true $hasNew)) (and $hasOld (has false $hasNew)) }}true{{ end }}
{{- end }}

{{/* The applications, with their defaults filled in, as a JSON list. */}}
{{- define "kuberaft.applications" -}}
{{- $given := deepCopy (default dict .Values.applications) }}
{{- $default := dict "prefix" "" }}
{{- if and (include "kuberaft.applications.hasOldDefaults" .) (kindIs "map" (dig "app" dict $given)) }}
{{- $_ := set $given "app" (merge (dig "app" dict $given) $default) }}
{{- end }}
{{- $users := dict }}
{{- range (.Values.auth).users }}
{{- $_ := set $users .name true }}
{{- end }}
{{- $all := list }}
{{- range $name, $entry := $given }}
{{- /* null removes an entry too, but Helm forgets a null under --reuse-values. */}}
{{- $isRemoved := or (kindIs "invalid" $entry) (eq (toString (default dict $entry).enabled) "false") }}
{{- $entry = omit (default dict $entry) "enabled" }}
{{- $isDefault := and (eq $name "app") (deepEqual $entry $default) }}
{{- if not (or $isRemoved (and $isDefault (hasKey $users $name))) }}
{{- $one := dict "name" $name "namespace" $.Release.Namespace "prefix" (printf "/%s/" $name) }}
{{- $_ := set $one "secretName" (printf "%s-%s" (include "kuberaft.fullname" $) $name) }}
{{- range $field, $value := $entry }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $one $field $value }}
{{- end }}
{{- end }}
{{- if $isDefault }}
{{- $_ := set $one "isDefault" true }}
{{- end }}
{{- $all = append $all $one }}
{{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* Refuses an application that would take over something else of its name. */}}
{{- define "kuberaft.applications.check" -}}
{{- $secrets := dict }}
{{- range list "peer" "ca" "credentials" "administrator" "client-tls" "peer-tls" }}
{{- $_ := set $secrets (printf "%s/%s-%s" $.Release.Namespace (include "kuberaft.fullname" $) .) "the release" }}
{{- end }}
{{- $quotas := default list (.Values.auth).quotas }}
{{- range $one := include "kuberaft.applications" . | fromJsonArray }}
{{- $secret := printf "%s/%s" .namespace .secretName }}
{{- with get $secrets $secret }}
{{- fail (printf "applications.%s: %s has the Secret %s already; set another secretName" $one.name . $secret) }}
{{- end }}
{{- $_ := set $secrets $secret (print "the application " .name) }}
{{- range ($.Values.auth).users }}
{{- if and (eq .name $one.name) (not $one.serviceAccount) }}
{{- fail (printf "applications.%s: auth.users has a user of this name; rename one of them" .name) }}
{{- end }}
{{- end }}
{{- if or (hasKey $one "maxBytes") (hasKey $one "maxKeys") }}
{{- range $quotas }}
{{- $overlaps := and (kindIs "string" .prefix) (or (hasPrefix .prefix $one.prefix) (hasPrefix $one.prefix .prefix)) }}
{{- if or $overlaps (eq .name $one.name) }}
{{- fail (printf "applications.%s: the quota %s has the same name or an overlapping prefix; remove the limits of one of them" $one.name .name) }}
{{- end }}
{{- end }}
{{- $quotas = append $quotas $one }}
{{- end }}
{{- end }}
{{- end }}

{{/*
What an application's Secret holds besides the CA and the password, as JSON. The variables expect its files in /var/run/kuberaft.
Takes the context and the application.
*/}}
{{- define "kuberaft.application.data" -}}
{{- $root := first . }}
{{- $one := last . }}
{{- $url := include "kuberaft.url" (list $root "" "etcd") }}
{{- $data := dict "endpoints" $url "KUBERAFT_ENDPOINTS" $url "ETCDCTL_ENDPOINTS" $url }}
{{- if $root.Values.tls.client.enabled }}
{{- $data = merge $data (dict "KUBERAFT_TLS_CA" "/var/run/kuberaft/ca.crt" "ETCDCTL_CACERT" "/var/run/kuberaft/ca.crt") }}
{{- end }}
{{- if $one.serviceAccount }}
{{- $data = merge $data (dict "audience" (include "kuberaft.auth.audience" $root) "KUBERAFT_TOKEN_FILE" "/var/run/kuberaft/token") }}
{{- else }}
{{- $data = merge $data (dict "username" $one.name "KUBERAFT_USER" $one.name "ETCDCTL_USER" $one.name "KUBERAFT_PASSWORD_FILE" "/var/run/kuberaft/password") }}
{{- end }}
{{- toJson $data }}
{{- end }}
