{{/* `helm upgrade --reuse-values` from an earlier chart has no `follow`, or only a part of it, hence the parentheses and defaults. */}}

{{/* Refuses values that have no effect, or that would keep the members from starting. */}}
{{- define "kuberaft.follow.check" -}}
{{- with .Values.follow }}
{{- $forTls := dict "tls.secretName" (.tls).secretName "tls.clientCertificate" (.tls).clientCertificate "tls.serverName" (.tls).serverName }}
{{- $others := dict "user" .user "passwordSecret.name" (.passwordSecret).name "peerSecret.name" (.peerSecret).name "verifyInterval" .verifyInterval }}
{{- $endpoints := join "," .endpoints }}
{{- range $name, $given := merge dict $forTls $others }}
{{- if and $given (not $endpoints) }}
{{- include "kuberaft.reject" (list $ (printf "follow.%s has no effect without follow.endpoints: remove it" $name)) }}
{{- end }}
{{- if and $given (hasKey $forTls $name) (not (contains "https://" $endpoints)) }}
{{- include "kuberaft.reject" (list $ (printf "follow.%s has no effect: none of follow.endpoints uses https://" $name)) }}
{{- end }}
{{- end }}
{{- if and $endpoints $.Values.restore.url }}
{{- include "kuberaft.reject" (list $ "follow.endpoints and restore.url exclude each other: a follower gets its data from its source") }}
{{- end }}
{{- if and (.tls).clientCertificate (not (.tls).secretName) }}
{{- include "kuberaft.reject" (list $ "follow.tls.clientCertificate needs follow.tls.secretName") }}
{{- end }}
{{- if ne (empty .user) (empty (.passwordSecret).name) }}
{{- include "kuberaft.reject" (list $ "follow.user and follow.passwordSecret.name need each other") }}
{{- end }}
{{- if and .user (.peerSecret).name }}
{{- include "kuberaft.reject" (list $ "follow.user and follow.peerSecret.name exclude each other") }}
{{- end }}
{{- /* Both are easy mistakes if the source's release has the same name, in another namespace or Kubernetes cluster. */}}
{{- if and (eq (include "kuberaft.tls.peerMode" $) "auto") (eq (toString (.peerSecret).name) (include "kuberaft.peerSecret" $)) }}
{{- include "kuberaft.reject" (list $ "follow.peerSecret.name is this release's own Secret: copy the source's under another name") }}
{{- end }}
{{- $own := printf `://%s(-leader|-peers)?(\.%s(\.svc(\.cluster\.local)?)?)?:` (include "kuberaft.fullname" $) $.Release.Namespace }}
{{- if regexMatch $own $endpoints }}
{{- include "kuberaft.reject" (list $ "follow.endpoints names this release's own Service: use the source's address") }}
{{- end }}
{{- end }}
{{- end }}

{{- define "kuberaft.follow.memberEnv" -}}
{{- with .Values.follow }}
{{- with .endpoints }}
- name: KUBERAFT_FOLLOW
  value: {{ join "," . | quote }}
{{- end }}
{{- if (.tls).secretName }}
- name: KUBERAFT_FOLLOW_TLS_CA
  value: /etc/kuberaft/follow/ca.crt
{{- end }}
{{- if (.tls).clientCertificate }}
- name: KUBERAFT_FOLLOW_TLS_CERT
  value: /etc/kuberaft/follow/tls.crt
- name: KUBERAFT_FOLLOW_TLS_KEY
  value: /etc/kuberaft/follow/tls.key
{{- end }}
{{- with (.tls).serverName }}
- name: KUBERAFT_FOLLOW_TLS_SERVER_NAME
  value: {{ quote . }}
{{- end }}
{{- with .user }}
- name: KUBERAFT_FOLLOW_USER
  value: {{ quote . }}
- name: KUBERAFT_FOLLOW_PASSWORD_FILE
  value: /etc/kuberaft/follow/password
{{- end }}
{{- if (.peerSecret).name }}
- name: KUBERAFT_FOLLOW_SECRET_FILE
  value: /etc/kuberaft/follow/peer-secret
{{- end }}
{{- with .verifyInterval }}
- name: KUBERAFT_FOLLOW_VERIFY_INTERVAL
  value: {{ quote . }}
{{- end }}
{{- end }}
{{- end }}

{{/* The sources of the projected volume. They are optional, because only the member knows whether it still needs them. */}}
{{- define "kuberaft.follow.secrets" -}}
{{- with .Values.follow }}
{{- if (.tls).secretName }}
- secret:
    name: {{ quote .tls.secretName }}
    optional: true
    items:
      - { key: ca.crt, path: ca.crt }
      {{- if .tls.clientCertificate }}
      - { key: tls.crt, path: tls.crt }
      - { key: tls.key, path: tls.key }
      {{- end }}
{{- end }}
{{- if (.passwordSecret).name }}
- secret:
    name: {{ quote .passwordSecret.name }}
    optional: true
    items:
      - { key: {{ default "password" .passwordSecret.key | quote }}, path: password }
{{- end }}
{{- if (.peerSecret).name }}
- secret:
    name: {{ quote .peerSecret.name }}
    optional: true
    items:
      - { key: {{ default "secret" .peerSecret.key | quote }}, path: peer-secret }
{{- end }}
{{- end }}
{{- end }}
