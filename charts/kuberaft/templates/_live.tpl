{{/* What the running pods need until a rollout has replaced them. All of it is empty without access to the cluster. */}}

{{/* The members' pods, as a JSON list. They are read once, and by name, which needs no more rights than the members' Role has. */}}
{{- define "kuberaft.live.pods" -}}
{{- $key := print "kuberaft: the pods of " .Template.BasePath }}
{{- if not (hasKey .Release $key) }}
{{- $pods := list }}
{{- range $ordinal := until (ternary 9 0 .Release.IsUpgrade) }}
{{- with lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" (include "kuberaft.fullname" $) $ordinal) }}
{{- $pod := include "kuberaft.podSettings" .spec | fromJson | merge (dict "ordinal" $ordinal) }}
{{- $isDeleted := .metadata.deletionTimestamp }}
{{- range (.status).containerStatuses }}
{{- if and (eq .name "kuberaft") .ready (not $isDeleted) }}
{{- $_ := set $pod "serves" true }}
{{- end }}
{{- end }}
{{- $pods = append $pods $pod }}
{{- end }}
{{- end }}
{{- $_ := set .Release $key (toJson $pods) }}
{{- end }}
{{- get .Release $key }}
{{- end }}

{{/* Takes a pod's spec. Returns its `account`, its member's `env`, the `secrets` by volume, and its `peering` by value, as JSON. */}}
{{- define "kuberaft.podSettings" -}}
{{- $env := dict }}
{{- range .containers }}
{{- range ternary .env list (eq .name "kuberaft") }}
{{- $_ := set $env .name (default "" .value) }}
{{- end }}
{{- end }}
{{- $secrets := dict }}
{{- range .volumes }}
{{- $_ := set $secrets .name (default "" (.secret).secretName) }}
{{- end }}
{{- $mode := ternary "auto" "off" (hasKey $env "KUBERAFT_KUBE_PEER_SECRET") }}
{{- $mode = ternary "certificates" $mode (hasKey $env "KUBERAFT_PEER_TLS_CERT") }}
{{- $peering := dict "ports.peer" (get $env "KUBERAFT_PEER_ADDR" | splitList ":" | last) "tls.peer.mode" $mode }}
{{- dict "account" .serviceAccountName "env" $env "secrets" $secrets "peering" $peering | toJson }}
{{- end }}

{{/* The values that running members have for a variable, as a JSON list. Takes the context and the variable's name. */}}
{{- define "kuberaft.live.settings" -}}
{{- $found := list }}
{{- range include "kuberaft.live.pods" (first .) | fromJsonArray }}
{{- $found = append $found (get .env (last $)) }}
{{- end }}
{{- compact $found | uniq | toJson }}
{{- end }}

{{/* The account of the values, and then any other that a pod runs under, as a JSON list. */}}
{{- define "kuberaft.accounts" -}}
{{- $accounts := list (include "kuberaft.serviceAccountName" .) }}
{{- range include "kuberaft.live.pods" . | fromJsonArray }}
{{- $accounts = append $accounts .account }}
{{- end }}
{{- compact $accounts | uniq | toJson }}
{{- end }}

{{/* The subjects of a binding for the members. */}}
{{- define "kuberaft.subjects" -}}
subjects:
  {{- range include "kuberaft.accounts" . | fromJsonArray }}
  - kind: ServiceAccount
    name: {{ . }}
    namespace: {{ $.Release.Namespace }}
  {{- end }}
{{- end }}

{{/* The members' Role, as JSON. */}}
{{- define "kuberaft.live.role" -}}
{{- if .Release.IsUpgrade }}
{{- lookup "rbac.authorization.k8s.io/v1" "Role" .Release.Namespace (include "kuberaft.fullname" .) | toJson }}
{{- else }}{}{{ end }}
{{- end }}

{{/* The API groups in which that Role covers Events, as a JSON list. Up to chart 0.1.2, that is only events.k8s.io. */}}
{{- define "kuberaft.live.eventGroups" -}}
{{- $groups := list }}
{{- range (include "kuberaft.live.role" . | fromJson).rules }}
{{- if has "events" .resources }}
{{- $groups = concat $groups .apiGroups }}
{{- end }}
{{- end }}
{{- toJson $groups }}
{{- end }}

{{/* "true" if this chart, in this release, has made an object. Takes the context and the object. */}}
{{- define "kuberaft.owns" -}}
{{- $root := first . }}
{{- $isOfRelease := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" (last .)) $root.Release.Name }}
{{- $isOfChart := eq (dig "metadata" "labels" "app.kubernetes.io/name" "" (last .)) (include "kuberaft.name" $root) }}
{{- if and $isOfRelease $isOfChart }}true{{ end }}
{{- end }}
