{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "kuberaft.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "kuberaft.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- $policy := .Values.networkPolicy }}
    {{- /* Absent after `helm upgrade --reuse-values` from a chart without this value. */}}
    {{- $allowsAmbient := ne (toString $policy.istioAmbient) "false" }}
    # Members, and the pod of `kuberaft recover`, which asks whether they run. A rule without `from` would admit everyone.
    - ports: [{ port: peer }]
      from:
        {{- include "kuberaft.networkPolicy.peers" . | nindent 8 }}
    {{- $own := dict "podSelector" (dict "matchLabels" (dict "app.kubernetes.io/instance" .Release.Name)) }}
    {{- range $port, $from := dict "client" $policy.clientFrom "etcd" $policy.clientFrom "ops" $policy.opsFrom }}
    - ports: [{ port: {{ $port }} }]
      {{- if $from }}
      # This release's own jobs and tests, and those that the values name.
      from:
        {{- toYaml (prepend $from $own) | nindent 8 }}
        {{- if and $allowsAmbient (eq $port "ops") }}
        {{- include "kuberaft.networkPolicy.ambientProbes" $ | nindent 8 }}
        {{- end }}
      {{- end }}
    {{- end }}
    {{- if $allowsAmbient }}
    # Istio's ambient mode tunnels every port through this one. So it admits no more sources than the client port does, or
    # than the peer port if that has no TLS.
    - ports: [{ port: 15008 }]
      {{- if eq (include "kuberaft.tls.peerMode" .) "off" }}
      from:
        {{- include "kuberaft.networkPolicy.peers" . | nindent 8 }}
      {{- else if $policy.clientFrom }}
      from:
        {{- toYaml (prepend $policy.clientFrom $own) | nindent 8 }}
      {{- end }}
    {{- end }}
    {{- with include "kuberaft.networkPolicy.sidecarPorts" . | trim }}
    # The ports that sidecars declare.
    - ports:
        {{- . | nindent 8 }}
      {{- with default $policy.clientFrom $policy.sidecarFrom }}
      from:
        {{- toYaml (prepend . $own) | nindent 8 }}
      {{- end }}
    {{- else }}
    {{- if $policy.sidecarFrom }}
    {{- include "kuberaft.reject" (list $ "networkPolicy.sidecarFrom has no effect: no container of extraContainers declares a port of its own") }}
    {{- end }}
    {{- end }}
{{- if include "kuberaft.archive.isEnabled" . }}
---
# The archiver serves only metrics. The members' policy admits it to the client port, like every pod of the release.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "kuberaft.archive" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    app.kubernetes.io/component: archive
spec:
  podSelector:
    matchLabels:
      {{- include "kuberaft.archive.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: ops }{{ if $allowsAmbient }}, { port: 15008 }{{ end }}]
      {{- with $policy.opsFrom }}
      from:
        {{- toYaml (prepend . $own) | nindent 8 }}
        {{- if $allowsAmbient }}
        {{- include "kuberaft.networkPolicy.ambientProbes" $ | nindent 8 }}
        {{- end }}
      {{- end }}
{{- end }}
{{- end }}

{{- define "kuberaft.networkPolicy.ambientProbes" -}}
# In Istio's ambient mode, the kubelet's probes come from these addresses.
- ipBlock: { cidr: 169.254.7.127/32 }
- ipBlock: { cidr: "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128" }
{{- end }}

{{- define "kuberaft.networkPolicy.peers" -}}
- podSelector:
    matchLabels:
      {{- include "kuberaft.selectorLabels" . | nindent 6 }}
- podSelector:
    matchLabels:
      {{- include "kuberaft.jobLabels" . | nindent 6 }}
      app.kubernetes.io/component: recover
{{- end }}

{{- define "kuberaft.networkPolicy.sidecarPorts" -}}
{{- $sidecars := default list .Values.extraContainers }}
{{- range .Values.initContainers }}
{{- if eq (toString .restartPolicy) "Always" }}
{{- $sidecars = append $sidecars . }}
{{- end }}
{{- end }}
{{- $reserved := values .Values.ports | toStrings }}
{{- range $sidecar := $sidecars }}
{{- range .ports }}
{{- /* A rule without a port number would open all ports. */}}
{{- $port := required (printf "a port of the container %s has no containerPort" $sidecar.name) .containerPort | toString }}
{{- $protocol := default "TCP" .protocol }}
{{- /* The members' own ports keep their rules, even if a sidecar declares one of them. */}}
{{- if not (and (eq $protocol "TCP") (has $port $reserved)) }}
- { port: {{ $port }}, protocol: {{ $protocol }} }
{{- end }}
{{- end }}
{{- end }}
{{- end }}
