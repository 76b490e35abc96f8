{{/*
What the running pods need until a rollout has replaced them. All of it is empty without access to the cluster.

A `lookup` that RBAC forbids ends the rendering, and no template can test a right first. So each one needs a reason to believe that
the user may read the object. Whoever plans an upgrade with the role `view` may not read a Role or a RoleBinding, for example.
That is why the StatefulSet, which every chart has read, carries what one revision must know of the one before.
*/}}

{{/* The StatefulSet before an upgrade, as JSON. It is read once. */}}
{{- define "kuberaft.live.statefulSet" -}}
{{- $key := print "kuberaft: the StatefulSet of " .Template.BasePath }}
{{- if not (hasKey .Release $key) }}
{{- $live := dict }}
{{- if .Release.IsUpgrade }}
{{- $live = lookup "apps/v1" "StatefulSet" .Release.Namespace (include "kuberaft.fullname" .) }}
{{- end }}
{{- $_ := set .Release $key (toJson $live) }}
{{- end }}
{{- get .Release $key }}
{{- end }}

{{/* One of its annotations. Takes the context and the name after `kuberaft.io/`. */}}
{{- define "kuberaft.live.annotation" -}}
{{- include "kuberaft.live.statefulSet" (first .) | fromJson | dig "metadata" "annotations" (print "kuberaft.io/" (last .)) "" }}
{{- end }}

{{/* The annotations that the next upgrade reads, as YAML. A rollback restores them together with the objects that they describe. */}}
{{- define "kuberaft.revisionAnnotations" -}}
{{- $found := dict }}
{{- with include "kuberaft.claims" . | fromJson }}
{{- $_ := set $found "kuberaft.io/claims" (toJson .) }}
{{- end }}
{{- with include "kuberaft.accounts.haveChanged" . }}
{{- $_ := set $found "kuberaft.io/account-changed" . }}
{{- end }}
{{- with include "kuberaft.auth.bindsReviews" . }}
{{- $_ := set $found "kuberaft.io/token-review" . }}
{{- end }}
{{- with $found }}{{ toYaml . }}{{ end }}
{{- end }}

{{/* The version of the chart that has made the StatefulSet. Empty if commonLabels hides it. */}}
{{- define "kuberaft.live.chartVersion" -}}
{{- $label := include "kuberaft.live.statefulSet" . | fromJson | dig "metadata" "labels" "helm.sh/chart" "" }}
{{- trimPrefix (print (.Chart.Name | trunc 52 | trimAll "-_") "-") $label | regexFind "^[0-9]+[.][0-9]+[.][0-9]+" }}
{{- end }}

{{/* The settings of the StatefulSet's template, like those of kuberaft.podSettings. */}}
{{- define "kuberaft.live.template" -}}
{{- include "kuberaft.podSettings" (include "kuberaft.live.statefulSet" . | fromJson | dig "spec" "template" "spec" dict) }}
{{- end }}

{{/*
The members' pods, as a JSON list. While all of them are updated and ready, the template stands for them. Otherwise they are read
once, and by name, which needs no more rights than the members' Role has.
*/}}
{{- define "kuberaft.live.pods" -}}
{{- $key := print "kuberaft: the pods of " .Template.BasePath }}
{{- if not (hasKey .Release $key) }}
{{- $pods := list }}
{{- $live := include "kuberaft.live.statefulSet" . | fromJson }}
{{- $status := default dict $live.status }}
{{- $counts := list (int ($live.spec).replicas) (int $status.replicas) (int $status.updatedReplicas) (int $status.readyReplicas) | uniq }}
{{- if and $live (eq (int $status.observedGeneration) (int $live.metadata.generation)) (not (rest $counts)) }}
{{- range $ordinal := until (min 9 (first $counts) | int) }}
{{- $pods = append $pods (include "kuberaft.live.template" $ | fromJson | merge (dict "ordinal" $ordinal "serves" true)) }}
{{- end }}
{{- else }}
{{- range $ordinal := until (ternary 9 0 .Release.IsUpgrade) }}
{{- with lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" (include "kuberaft.fullname" $) $ordinal) }}
{{- $pod := include "kuberaft.podSettings" .spec | fromJson | merge (dict "ordinal" $ordinal) }}
{{- $isDeleted := .metadata.deletionTimestamp }}
{{- $_ := set $pod "isDeleted" (not (empty $isDeleted)) }}
{{- range (.status).containerStatuses }}
{{- if and (eq .name "kuberaft") .ready (not $isDeleted) }}
{{- $_ := set $pod "serves" true }}
{{- end }}
{{- end }}
{{- $pods = append $pods $pod }}
{{- end }}
{{- end }}
{{- end }}
{{- $_ := set .Release $key (toJson $pods) }}
{{- end }}
{{- get .Release $key }}
{{- end }}

{{/*
The present count of `replicas`, and the value of replicaCount that was `noted` with it, as JSON. It is empty if nothing runs.
With `isOrphaned`, the StatefulSet was deleted and has left its pods. They then give the count, and the headless Service the value.
*/}}
{{- define "kuberaft.live.count" -}}
{{- $key := print "kuberaft: the count of " .Template.BasePath }}
{{- if not (hasKey .Release $key) }}
{{- $found := dict }}
{{- $noted := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "kuberaft.fullname" .) }}
{{- if $noted }}
{{- $found = dict "replicas" $noted.spec.replicas }}
{{- else }}
{{- range include "kuberaft.live.pods" . | fromJsonArray }}
{{- if not .isDeleted }}
{{- $found = dict "replicas" (add1 .ordinal) "isOrphaned" true }}
{{- end }}
{{- end }}
{{- if $found }}
{{- $noted = lookup "v1" "Service" .Release.Namespace (include "kuberaft.headless" .) }}
{{- end }}
{{- end }}
{{- if $found }}
{{- $_ := set $found "noted" (dig "metadata" "annotations" "kuberaft.io/chart-replica-count" "" $noted) }}
{{- end }}
{{- $_ := set .Release $key (toJson $found) }}
{{- end }}
{{- get .Release $key }}
{{- end }}

{{/*
Takes a pod's spec. Returns its `account`, its member's `image` and `env`, the `secrets` by volume, and its `peering` by value, as
JSON. With `hasHiddenSettings`, the member also reads settings that the chart cannot see. A part of `peering` is empty if unknown.
*/}}
{{- define "kuberaft.podSettings" -}}
{{- $env := dict }}
{{- $member := dict }}
{{- range .containers }}
{{- if eq .name "kuberaft" }}
{{- $member = . }}
{{- end }}
{{- end }}
{{- range $member.env }}
{{- $_ := set $env .name (default "" .value) }}
{{- end }}
{{- $hasHiddenSettings := or (not (empty $member.envFrom)) (hasKey $env "KUBERAFT_CONFIG") }}
{{- $secrets := dict }}
{{- range .volumes }}
{{- $_ := set $secrets .name (default "" (.secret).secretName) }}
{{- end }}
{{- $mode := ternary "auto" (ternary "" "off" $hasHiddenSettings) (hasKey $env "KUBERAFT_KUBE_PEER_SECRET") }}
{{- $mode = ternary "certificates" $mode (hasKey $env "KUBERAFT_PEER_TLS_CERT") }}
{{- $peering := dict "ports.peer" (get $env "KUBERAFT_PEER_ADDR" | regexFind "[0-9]+$") "tls.peer.mode" $mode }}
{{- dict "account" .serviceAccountName "image" $member.image "env" $env "hasHiddenSettings" $hasHiddenSettings "secrets" $secrets "peering" $peering | toJson }}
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

{{/* "true" if this chart, in this release, has made an object. Takes the context and the object. */}}
{{- define "kuberaft.owns" -}}
{{- $root := first . }}
{{- $isOfRelease := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" (last .)) $root.Release.Name }}
{{- $isOfChart := eq (dig "metadata" "labels" "app.kubernetes.io/name" "" (last .)) (include "kuberaft.name" $root) }}
{{- if and $isOfRelease $isOfChart }}true{{ end }}
{{- end }}
