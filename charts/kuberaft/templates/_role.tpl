{{/*
The transition from chart 0.1.2, whose Role covers Events in the group events.k8s.io. Its members know no other group, and
Kubernetes' role `admin` has only the core one. Nobody may write a Role, or a binding to it, that has a right which they lack. So the
administrator of a namespace can roll back to 0.1.2 only while both objects are exactly as that chart has left them, labels included.

The upgrade from 0.1.2 therefore leaves them alone, since today's members work with either group. The first upgrade that finds the
rollout finished ends the transition, and so does one whose values change the Role or its binding anyway.
The same goes for chart 0.1.3 with an older program, whose Role has both groups.
*/}}

{{/* "true" if the values ask for a program that publishes Events only in events.k8s.io. */}}
{{- define "kuberaft.role.hasOldProgram" -}}
{{- if regexMatch `^v?0\.1\.[0-2]$` (toString .Values.image.tag) }}true{{ end }}
{{- end }}

{{/* During the transition, the labels that name the old chart and its version, as JSON. Otherwise empty. */}}
{{- define "kuberaft.role.keptLabels" -}}
{{- $live := include "kuberaft.live.statefulSet" . | fromJson }}
{{- $kept := "" }}
{{- $version := include "kuberaft.live.chartVersion" . }}
{{- $image := toString (include "kuberaft.live.template" . | fromJson).image }}
{{- if or (eq $version "0.1.2") (and (eq $version "0.1.3") (regexMatch `:v?0\.1\.[0-2]$` $image)) }}
{{- $kept = pick $live.metadata.labels "helm.sh/chart" "app.kubernetes.io/version" | toJson }}
{{- else if or (gt (int ($live.status).replicas) (int ($live.status).updatedReplicas)) (include "kuberaft.role.hasOldProgram" .) }}
{{- $kept = include "kuberaft.live.annotation" (list . "role-labels") }}
{{- end }}
{{- if and $kept (not (include "kuberaft.role.changes" .)) }}{{ $kept }}{{ end }}
{{- end }}

{{/* "true" while the Role is that of chart 0.1.2. Flux appends a hash to the version. */}}
{{- define "kuberaft.role.hasOldRules" -}}
{{- with include "kuberaft.role.keptLabels" . }}
{{- if regexMatch `-0\.1\.2(_.*)?$` (get (fromJson .) "helm.sh/chart") }}true{{ end }}
{{- end }}
{{- end }}

{{/* Not empty if the values change the members' Role or its binding, as far as that shows without reading them. */}}
{{- define "kuberaft.role.changes" -}}
{{- $live := include "kuberaft.live.statefulSet" . | fromJson }}
{{- $template := include "kuberaft.live.template" . | fromJson }}
{{- range $name, $value := omit (include "kuberaft.labels" . | fromYaml) "helm.sh/chart" "app.kubernetes.io/version" }}
{{- if ne (toString $value) (get $live.metadata.labels $name) }}labels{{ end }}
{{- end }}
{{- if ne (include "kuberaft.accounts" .) (list $template.account | toJson) }}accounts{{ end }}
{{- if ne .Values.persistence.enabled (hasKey $live.spec "volumeClaimTemplates") }}claims{{ end }}
{{- if ne (eq (include "kuberaft.tls.peerMode" .) "auto") (hasKey $template.env "KUBERAFT_KUBE_PEER_SECRET") }}peers{{ end }}
{{- $document := include "kuberaft.auth.document" . }}
{{- if ne (not (empty $document)) (hasKey $template.env "KUBERAFT_AUTH_CONFIGMAP") }}access
{{- else if $document }}
{{- $before := lookup "v1" "ConfigMap" .Release.Namespace (include "kuberaft.auth.configMap" .) | dig "data" "access.yaml" "" }}
{{- if ne (include "kuberaft.auth.passwordSecrets" $before) (include "kuberaft.auth.passwordSecrets" $document) }}passwords{{ end }}
{{- end }}
{{- end }}

{{/* The labels of the members' Role and its binding. */}}
{{- define "kuberaft.role.labels" -}}
{{- with include "kuberaft.role.keptLabels" . }}
{{- include "kuberaft.labels" $ | fromYaml | merge (fromJson .) | toYaml }}
{{- else }}
{{- include "kuberaft.labels" . }}
{{- end }}
{{- end }}
