{{/* "true" where the client port refuses plain text. */}}
{{- define "kuberaft.tls.isRequired" -}}
{{- if and .Values.tls.enabled .Values.tls.client.enabled }}true{{ end }}
{{- end }}

{{/* "true" where the client port's certificate comes from a Secret. Otherwise the members issue it, unless the port has no TLS. */}}
{{- define "kuberaft.tls.isMounted" -}}
{{- $tls := .Values.tls }}
{{- if and (include "kuberaft.tls.isRequired" .) (or $tls.certManager.enabled $tls.selfSigned.enabled $tls.secretName $tls.client.secretName) }}true{{ end }}
{{- end }}

{{- define "kuberaft.tls.requiresCertificate" -}}
{{- if and (include "kuberaft.tls.isRequired" .) .Values.tls.client.requireCertificate }}true{{ end }}
{{- end }}

{{/*
How members know each other: auto (a shared secret), certManager, secret (certificates of one's own), or off. Where
tls.peer.mode is auto, certificates that the other values name for this port are used. YAML reads off as false.
*/}}
{{- define "kuberaft.tls.peerMode" -}}
{{- $tls := .Values.tls }}
{{- $mode := toString $tls.peer.mode | replace "false" "off" }}
{{- if ne $mode "auto" }}
{{- $mode }}
{{- else if eq (toString (dig "enabled" true $tls.peer)) "false" }}
{{- print "off" }}
{{- else if and $tls.enabled $tls.certManager.enabled }}
{{- print "certManager" }}
{{- else if or $tls.peer.secretName (and $tls.enabled $tls.secretName) }}
{{- print "secret" }}
{{- else }}
{{- print "auto" }}
{{- end }}
{{- end }}

{{/* "true" where members have certificates from a Secret. */}}
{{- define "kuberaft.tls.peer" -}}
{{- if has (include "kuberaft.tls.peerMode" .) (list "certManager" "secret") }}true{{ end }}
{{- end }}

{{/* The Secret that the members fill, with what they derive their certificates from. */}}
{{- define "kuberaft.peerSecret" -}}
{{- printf "%s-peer" (include "kuberaft.fullname" .) }}
{{- end }}

{{/* The Secrets with tls.crt, tls.key and ca.crt. */}}
{{- define "kuberaft.tls.clientSecret" -}}
{{- if or .Values.tls.certManager.enabled .Values.tls.selfSigned.enabled }}
{{- printf "%s-client-tls" (include "kuberaft.fullname" .) }}
{{- else }}
{{- default .Values.tls.secretName .Values.tls.client.secretName }}
{{- end }}
{{- end }}

{{- define "kuberaft.tls.peerSecret" -}}
{{- if eq (include "kuberaft.tls.peerMode" .) "certManager" }}
{{- printf "%s-peer-tls" (include "kuberaft.fullname" .) }}
{{- else }}
{{- required "tls.peer.mode=secret needs tls.peer.secretName or tls.secretName" (default .Values.tls.secretName .Values.tls.peer.secretName) }}
{{- end }}
{{- end }}

{{/* The name that the certificate of each member must have: cert-manager's issuer may sign for others, too. */}}
{{- define "kuberaft.tls.peerAllowedName" -}}
{{- if .Values.tls.peer.allowedName }}
{{- .Values.tls.peer.allowedName }}
{{- else if eq (include "kuberaft.tls.peerMode" .) "certManager" }}
{{- printf "%s.%s.svc" (include "kuberaft.headless" .) .Release.Namespace }}
{{- end }}
{{- end }}

{{/* The DNS names of the client port, as a list, for whoever issues its certificate. */}}
{{- define "kuberaft.tls.clientNames" -}}
{{- $tls := .Values.tls }}
{{- $source := ternary $tls.certManager (ternary $tls.selfSigned dict $tls.selfSigned.enabled) $tls.certManager.enabled }}
{{- $domain := without (compact (list $source.clusterDomain $tls.clusterDomain)) "cluster.local" | first | default "cluster.local" }}
{{- $name := include "kuberaft.fullname" . }}
{{- $headless := include "kuberaft.headless" . }}
{{- $names := list }}
{{- range $service := list $name (printf "%s-leader" $name) $headless (printf "*.%s" $headless) }}
{{- if not (hasPrefix "*" $service) }}
{{- $names = append $names $service }}
{{- end }}
{{- range list "" ".svc" (printf ".svc.%s" $domain) }}
{{- $names = append $names (printf "%s.%s%s" $service $.Release.Namespace .) }}
{{- end }}
{{- end }}
{{- concat $names (list "localhost") (default list $source.dnsNames) (default list $tls.dnsNames) | uniq | toYaml }}
{{- end }}

{{/* The URL of one of the release's Services. Takes the context, the suffix of the Service's name, and the port's name. */}}
{{- define "kuberaft.url" -}}
{{- $root := first . }}
{{- $scheme := ternary "https" "http" $root.Values.tls.client.enabled }}
{{- printf "%s://%s%s.%s.svc:%v" $scheme (include "kuberaft.fullname" $root) (index . 1) $root.Release.Namespace (get $root.Values.ports (last .)) }}
{{- end }}

{{/* The URL for the release's own pods. */}}
{{- define "kuberaft.ownUrl" -}}
{{- printf "%s://%s:%v" (ternary "https" "http" .Values.tls.client.enabled) (include "kuberaft.fullname" .) .Values.ports.client }}
{{- end }}

{{/* What a member needs. */}}
{{- define "kuberaft.tls.memberEnv" -}}
{{- $mode := include "kuberaft.tls.peerMode" . }}
{{- if eq $mode "auto" }}
- name: KUBERAFT_KUBE_PEER_SECRET
  value: {{ include "kuberaft.peerSecret" . }}
{{- else if eq $mode "off" }}
- name: KUBERAFT_INSECURE_PEERS
  value: "true"
{{- end }}
{{- if include "kuberaft.tls.peer" . }}
- name: KUBERAFT_PEER_TLS_CERT
  value: /etc/kuberaft/tls/peer/tls.crt
- name: KUBERAFT_PEER_TLS_KEY
  value: /etc/kuberaft/tls/peer/tls.key
- name: KUBERAFT_PEER_TLS_CA
  value: /etc/kuberaft/tls/peer/ca.crt
{{- with include "kuberaft.tls.peerAllowedName" . }}
- name: KUBERAFT_PEER_TLS_ALLOWED_NAME
  value: {{ . | quote }}
{{- end }}
{{- end }}
{{- if include "kuberaft.tls.isMounted" . }}
- name: KUBERAFT_CLIENT_TLS_CERT
  value: /etc/kuberaft/tls/client/tls.crt
- name: KUBERAFT_CLIENT_TLS_KEY
  value: /etc/kuberaft/tls/client/tls.key
- name: KUBERAFT_CLIENT_TLS_CLIENT_CA
  value: /etc/kuberaft/tls/client/ca.crt
- name: KUBERAFT_TLS_CA
  value: /etc/kuberaft/tls/client/ca.crt
{{- else if .Values.tls.client.enabled }}
{{- if include "kuberaft.tls.requiresCertificate" . }}
{{- fail "tls.client.requireCertificate needs a CA that signs for clients: set tls.certManager.enabled, tls.selfSigned.enabled, tls.secretName or tls.client.secretName" }}
{{- end }}
- name: KUBERAFT_KUBE_TLS_NAMES
  value: {{ concat (include "kuberaft.tls.clientNames" . | fromYamlArray) (list "127.0.0.1" "::1" "$(KUBERAFT_POD_IP)") | join "," | quote }}
{{- end }}
{{- if include "kuberaft.tls.isRequired" . }}
- name: KUBERAFT_CLIENT_TLS_REQUIRE
  value: {{ if include "kuberaft.tls.requiresCertificate" . }}certificate{{ else }}tls{{ end }}
# For `kubectl exec`: commands ask the member of the pod that they run in.
- name: KUBERAFT_ENDPOINTS
  value: "https://localhost:{{ .Values.ports.client }}"
{{- end }}
{{- end }}

{{/* How the release's own pods verify the members and administer the cluster: environment, mounts, volumes. */}}
{{- define "kuberaft.admin.env" }}
- name: KUBERAFT_PEER_SECRET_FILE
  value: /etc/kuberaft/administrator/secret
{{- if .Values.tls.client.enabled }}
- name: KUBERAFT_TLS_CA
  value: /etc/kuberaft/administrator/ca.crt
{{- end }}
{{- end }}

{{- define "kuberaft.admin.mounts" }}
- name: administrator
  mountPath: /etc/kuberaft/administrator
  readOnly: true
{{- end }}

{{- define "kuberaft.admin.volumes" }}
- name: administrator
  secret:
    secretName: {{ include "kuberaft.fullname" . }}-administrator
    defaultMode: 0440
    {{- /* The Secret is empty until a member fills it. With its keys named, the pod waits instead of crashing. */}}
    items:
      - { key: secret, path: secret }
      {{- if .Values.tls.client.enabled }}
      - { key: ca.crt, path: ca.crt }
      {{- end }}
{{- end }}
