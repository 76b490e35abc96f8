{{- if .Values.tls.selfSigned.enabled }}
{{- $tls := .Values.tls }}
{{- if not (include "kuberaft.tls.isRequired" .) }}
{{- include "kuberaft.reject" (list $ "tls.selfSigned.enabled needs tls.enabled and tls.client.enabled") }}
{{- end }}
{{- if or $tls.certManager.enabled $tls.secretName $tls.client.secretName }}
{{- include "kuberaft.reject" (list $ "choose one of tls.selfSigned.enabled, tls.certManager.enabled and a Secret of your own") }}
{{- end }}

{{- $authorityName := printf "%s-ca" (include "kuberaft.fullname" .) }}
{{- $authority := "" }}
{{- with (lookup "v1" "Secret" .Release.Namespace $authorityName).data }}
{{- $authority = buildCustomCert (get . "tls.crt") (get . "tls.key") }}
{{- else }}
{{- $authority = genCAWithKey $authorityName (mul 30 365 | int) (genPrivateKey "ecdsa") }}
{{- end }}

{{- /* A template cannot parse a certificate, so annotations record its names and its end. */}}
{{- $name := include "kuberaft.tls.clientSecret" . }}
{{- $names := include "kuberaft.tls.clientNames" . | fromYamlArray }}
{{- $live := lookup "v1" "Secret" .Release.Namespace $name }}
{{- $data := $live.data }}
{{- $end := dig "metadata" "annotations" "kuberaft.io/not-after" "0" $live | int64 }}
{{- $isDue := lt $end (add (now | unixEpoch) (mul $tls.selfSigned.renewBeforeDays 86400)) }}
{{- $hasOtherNames := ne (dig "metadata" "annotations" "kuberaft.io/dns-names" "" $live) (join "," $names) }}
{{- $hasOtherAuthority := ne (dig "data" "ca.crt" "" $live) (b64enc $authority.Cert) }}
{{- if or $isDue $hasOtherNames $hasOtherAuthority }}
{{- $days := int $tls.selfSigned.validDays }}
{{- $new := genSignedCertWithKey (first $names) (list "127.0.0.1" "::1") $names $days $authority (genPrivateKey "ecdsa") }}
{{- $data = dict "ca.crt" (b64enc $authority.Cert) "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) }}
{{- $end = add (now | unixEpoch) (mul $days 86400) }}
{{- end }}
# No pod mounts the authority's key.
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $authorityName }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
data:
  tls.crt: {{ b64enc $authority.Cert }}
  tls.key: {{ b64enc $authority.Key }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
  annotations:
    kuberaft.io/not-after: {{ $end | quote }}
    kuberaft.io/dns-names: {{ join "," $names | quote }}
data:
  {{- toYaml $data | nindent 2 }}
{{- else if not .Values.tls.certManager.enabled }}
{{- /* A pod cannot restart without the Secrets that it mounts. cert-manager would take over this one's name. */}}
{{- $name := printf "%s-client-tls" (include "kuberaft.fullname" .) }}
{{- $isMounted := false }}
{{- range include "kuberaft.live.pods" . | fromJsonArray }}
{{- $isMounted = or $isMounted (eq (get .secrets "client-tls") $name) }}
{{- end }}
{{- with and $isMounted (lookup "v1" "Secret" .Release.Namespace $name) }}
{{- if include "kuberaft.owns" (list $ .) }}
apiVersion: v1
kind: Secret
type: {{ .type }}
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" $ | nindent 4 }}
data:
  {{- toYaml .data | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
