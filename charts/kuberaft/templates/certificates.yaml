{{- $ofPeers := eq (include "kuberaft.tls.peerMode" .) "certManager" }}
{{- $ofClients := and (include "kuberaft.tls.isRequired" .) .Values.tls.certManager.enabled }}
{{- if or $ofPeers $ofClients }}
{{- $headless := include "kuberaft.headless" . }}
{{- $namespace := .Release.Namespace }}
{{- $certManager := .Values.tls.certManager }}
{{- $_ := required "cert-manager needs tls.certManager.issuerRef.name" $certManager.issuerRef.name }}
{{- if $ofPeers }}
# Members show it to each other, so it is for servers and for clients. They dial each other by address and verify the pod's
# name in the headless Service.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "kuberaft.tls.peerSecret" . }}
  namespace: {{ $namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
spec:
  secretName: {{ include "kuberaft.tls.peerSecret" . }}
  issuerRef:
    {{- toYaml $certManager.issuerRef | nindent 4 }}
  duration: {{ $certManager.duration }}
  renewBefore: {{ $certManager.renewBefore }}
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - "*.{{ $headless }}.{{ $namespace }}.svc"
    - "{{ $headless }}.{{ $namespace }}.svc"
    {{- /* Running members reload this certificate, and demand their own name of it until they are replaced. */}}
    {{- $demanded := without (include "kuberaft.live.settings" (list . "KUBERAFT_PEER_TLS_ALLOWED_NAME") | fromJsonArray) (printf "%s.%s.svc" $headless $namespace) }}
    {{- range prepend $demanded .Values.tls.peer.allowedName | compact | uniq }}
    - {{ . | quote }}
    {{- end }}
{{- end }}
{{- if $ofClients }}
---
# For servers, and for the release's own clients.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "kuberaft.tls.clientSecret" . }}
  namespace: {{ $namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
spec:
  secretName: {{ include "kuberaft.tls.clientSecret" . }}
  issuerRef:
    {{- toYaml $certManager.issuerRef | nindent 4 }}
  duration: {{ $certManager.duration }}
  renewBefore: {{ $certManager.renewBefore }}
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
  usages: [digital signature, server auth, client auth]
  dnsNames:
    {{- include "kuberaft.tls.clientNames" . | nindent 4 }}
  ipAddresses: [127.0.0.1]
{{- end }}
{{- end }}
