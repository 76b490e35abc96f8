{{/* `helm upgrade --reuse-values` from an earlier chart has no `auth`, hence the defaults. */}}

{{/* What the values declare, as the document that the leader applies. Empty if they declare nothing. */}}
{{- define "kuberaft.auth.document" -}}
{{- $auth := default dict .Values.auth }}
{{- $document := dict }}
{{- if kindIs "bool" $auth.enabled }}
{{- $_ := set $document "enabled" $auth.enabled }}
{{- end }}
{{- $accounts := list }}
{{- range $auth.serviceAccounts }}
{{- $accounts = append $accounts (merge (deepCopy .) (dict "namespace" $.Release.Namespace)) }}
{{- end }}
{{- range $field, $given := dict "roles" $auth.roles "users" $auth.users "serviceAccounts" $accounts "quotas" $auth.quotas }}
{{- if $given }}
{{- $_ := set $document $field $given }}
{{- end }}
{{- end }}
{{- with $document }}
{{- toYaml . }}
{{- end }}
{{- end }}

{{/* Takes that document. Returns the names of the Secrets with its users' passwords, as a JSON list. */}}
{{- define "kuberaft.auth.passwordSecrets" -}}
{{- $names := list }}
{{- range (fromYaml .).users }}
{{- with .passwordSecret }}
{{- $names = append $names .name }}
{{- end }}
{{- end }}
{{- uniq $names | toJson }}
{{- end }}

{{- define "kuberaft.auth.configMap" -}}
{{- printf "%s-access" (include "kuberaft.fullname" .) }}
{{- end }}

{{/*
"true" if the members serve clients while authentication is disabled. A release whose clients all need a certificate is closed
already, so it gets no authentication unless the values ask for it, or for an application's prefix.
*/}}
{{- define "kuberaft.auth.isOpen" -}}
{{- $enabled := (.Values.auth).enabled }}
{{- $needsNone := include "kuberaft.tls.requiresCertificate" . }}
{{- range include "kuberaft.applications" . | fromJsonArray }}
{{- $needsNone = and $needsNone .isDefault }}
{{- end }}
{{- if ternary (not $enabled) $needsNone (kindIs "bool" $enabled) }}true{{ end }}
{{- end }}

{{/*
A variable of the live members, while the values declare no access: the cluster then keeps its service accounts, so the
members must go on verifying them as before. Empty without access to the cluster, or if `config` or `extraEnv` sets it.
*/}}
{{- define "kuberaft.auth.kept" -}}
{{- $name := .name }}
{{- with .root }}
{{- $isSet := hasKey (default dict .Values.config) $name }}
{{- range .Values.extraEnv }}
{{- $isSet = or $isSet (eq .name $name) }}
{{- end }}
{{- if not (or $isSet (include "kuberaft.auth.document" .)) }}
{{- $live := default dict (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "kuberaft.fullname" .)) }}
{{- range $container := dig "spec" "template" "spec" "containers" list $live }}
{{- range .env }}
{{- if and (eq $container.name "kuberaft") (eq .name $name) }}{{ default "" .value }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "kuberaft.auth.reviewsTokens" -}}
{{- $reviews := (default dict .Values.auth).tokenReview }}
{{- if kindIs "invalid" $reviews }}
{{- $reviews = eq (include "kuberaft.auth.kept" (dict "root" . "name" "KUBERAFT_TOKEN_REVIEW")) "true" }}
{{- end }}
{{- if $reviews }}true{{ end }}
{{- end }}

{{- define "kuberaft.auth.expectsServiceAccounts" -}}
{{- $auth := default dict .Values.auth }}
{{- if or $auth.enabled $auth.serviceAccounts $auth.audience $auth.tokenReview }}true{{ end }}
{{- range include "kuberaft.applications" . | fromJsonArray }}
{{- if .serviceAccount }}true{{ end }}
{{- end }}
{{- end }}

{{/*
Each release has its own, so that a token for one opens no other. Authentication can be enabled without `auth` values, so
members get the default then too, unless it could override one from `extraEnvFrom`.
*/}}
{{- define "kuberaft.auth.audience" -}}
{{- $audience := (default dict .Values.auth).audience }}
{{- if kindIs "invalid" $audience }}
{{- $audience = include "kuberaft.auth.kept" (dict "root" . "name" "KUBERAFT_SERVICE_ACCOUNT_AUDIENCE") }}
{{- end }}
{{- $isNeeded := or (include "kuberaft.auth.expectsServiceAccounts" .) (include "kuberaft.auth.reviewsTokens" .) }}
{{- if or $audience $isNeeded (not .Values.extraEnvFrom) }}
{{- default (printf "%s.%s" (include "kuberaft.fullname" .) .Release.Namespace) $audience }}
{{- end }}
{{- end }}

{{- define "kuberaft.auth.memberEnv" -}}
{{- $auth := default dict .Values.auth }}
- name: KUBERAFT_AUTH_CONFIGMAP
  value: {{ include "kuberaft.auth.configMap" . }}
- name: KUBERAFT_KUBE_CREDENTIALS
  value: {{ include "kuberaft.fullname" . }}-credentials
{{- if include "kuberaft.auth.isOpen" . }}
- name: KUBERAFT_AUTH_REQUIRED
  value: "false"
{{- else if and $auth.enabled (.Values.follow).endpoints }}
# A follower has its source's settings, whatever the ConfigMap declares.
- name: KUBERAFT_AUTH_REQUIRED
  value: "true"
{{- end }}
{{- with include "kuberaft.auth.audience" . }}
- name: KUBERAFT_SERVICE_ACCOUNT_AUDIENCE
  value: {{ . | quote }}
{{- end }}
{{- if include "kuberaft.auth.reviewsTokens" . }}
- name: KUBERAFT_TOKEN_REVIEW
  value: "true"
{{- end }}
{{- with $auth.audit }}
- name: KUBERAFT_AUDIT_LOG
  value: "-"
- name: KUBERAFT_AUDIT_LEVEL
  value: {{ . }}
{{- end }}
{{- end }}

{{/*
Pods review tokens until they are replaced. An annotation on the StatefulSet says whether the chart has given them that right, because
the administrator of a namespace may not even read a ClusterRoleBinding.
*/}}
{{- define "kuberaft.auth.bindsReviews" -}}
{{- if include "kuberaft.auth.reviewsTokens" . }}true
{{- else if has "true" (include "kuberaft.live.settings" (list . "KUBERAFT_TOKEN_REVIEW") | fromJsonArray) }}
{{- include "kuberaft.live.statefulSet" . | fromJson | dig "metadata" "annotations" "kuberaft.io/token-review" "" }}
{{- end }}
{{- end }}
