{{/*
The members' service accounts. Only a member replaces pods, so the account that the pods run under must outlast a change of the values.

An upgrade sees the pods, and keeps their account. A rollback only replays an old manifest, and would delete the new account at once.
So after a change, Helm is told to keep that account and a binding for it. The latch owns both, so they go with the release.
*/}}

{{/* "true" from the first change of the account on. Helm cannot roll back to a revision with the kept binding from one without it. */}}
{{- define "kuberaft.accounts.haveChanged" -}}
{{- $accounts := include "kuberaft.accounts" . | fromJsonArray }}
{{- $live := include "kuberaft.live.statefulSet" . | fromJson }}
{{- /* The annotation is lost when the StatefulSet is recreated. */}}
{{- if or (rest $accounts) (include "kuberaft.live.annotation" (list . "account-changed")) }}true
{{- else if and .Release.IsUpgrade (not $live) }}
{{- if .Values.serviceAccount.create }}
{{- if lookup "v1" "ServiceAccount" .Release.Namespace (first $accounts) | dig "metadata" "ownerReferences" list }}true{{ end }}
{{- else if lookup "rbac.authorization.k8s.io/v1" "RoleBinding" .Release.Namespace (print (include "kuberaft.fullname" .) "-rollback") }}true
{{- end }}
{{- end }}
{{- end }}

{{- define "kuberaft.serviceAccounts" -}}
{{- $name := include "kuberaft.fullname" . }}
{{- $accounts := include "kuberaft.accounts" . | fromJsonArray }}
{{- $binding := print $name "-rollback" }}
{{- $latch := include "kuberaft.latch" . }}
{{- $hasChanged := include "kuberaft.accounts.haveChanged" . }}
{{- $owners := list }}
{{- with and $hasChanged (lookup "v1" "ConfigMap" .Release.Namespace $latch) }}
{{- $owners = list (dict "apiVersion" "v1" "kind" "ConfigMap" "name" $latch "uid" .metadata.uid) }}
{{- end }}
{{- range $place, $account := $accounts }}
{{- $isWanted := and (eq $place 0) $.Values.serviceAccount.create }}
{{- $annotations := deepCopy (default dict $.Values.serviceAccount.annotations) }}
{{- $isKept := false }}
{{- if and $isWanted $hasChanged }}
{{- $_ := set $annotations "helm.sh/resource-policy" "keep" }}
{{- else if and (not $isWanted) $.Release.IsUpgrade }}
{{- $live := lookup "v1" "ServiceAccount" $.Release.Namespace $account }}
{{- $isKept = include "kuberaft.owns" (list $ $live) }}
{{- $annotations = omit (dig "metadata" "annotations" dict $live) "helm.sh/resource-policy" "meta.helm.sh/release-name" "meta.helm.sh/release-namespace" }}
{{- end }}
{{- if or $isWanted $isKept }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" $ | nindent 4 }}
  {{- with $annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if $hasChanged }}
  ownerReferences: {{ toJson $owners }}
  {{- end }}
---
{{- end }}
{{- end }}
{{- if $hasChanged }}
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $binding }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
  ownerReferences: {{ toJson $owners }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
{{ include "kuberaft.subjects" . }}
---
{{- end }}
{{- end }}
