{{- $client := include "kuberaft.ownUrl" . }}
{{- /* Differs with each run, although the rendering is always the same. */}}
{{- $value := "$(POD_UID)" }}
{{- $name := include "kuberaft.fullname" . }}
{{- $urls := list $client (include "kuberaft.url" (list . "" "client") | replace ".svc:" ":") (include "kuberaft.url" (list . "" "client")) (include "kuberaft.url" (list . "" "etcd")) }}
{{- if .Values.leaderService.enabled }}
{{- $urls = append $urls (include "kuberaft.url" (list . "-leader" "client")) }}
{{- end }}
{{- $members := list "status" "--members" "--wait" "2m" "--endpoints" $client }}
{{- if and (include "kuberaft.tls.isMounted" .) (not (or .Values.tls.certManager.enabled .Values.tls.selfSigned.enabled)) }}
{{- /* A certificate of one's own need not have the pods' names. */}}
{{- $members = concat $members (list "--tls-server-name" $name) }}
{{- end }}
{{- $follows := (.Values.follow).endpoints }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "kuberaft.fullname" . }}-test
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    app.kubernetes.io/component: test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- with include "kuberaft.pullSecrets" . | fromYamlArray }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    {{- include "kuberaft.podSecurity" . | nindent 4 }}
  {{- with .Values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  # A write through the client Service, then a linearizable read of the same, then every address of a Service, then every
  # member at the address that it advertises. One after the other: the first that fails ends it.
  initContainers:
    {{- $steps := list (dict "name" "put" "args" (list "put" "--endpoints" $client "helm-test" $value)) }}
    {{- $steps = append $steps (dict "name" "get" "args" (list "get" "--endpoints" $client "--expect" $value "helm-test")) }}
    {{- if $follows }}
    # A follower would refuse the write, or send it to its source, so its status is checked instead.
    {{- $steps = list (dict "name" "follow" "args" (list "follow" "status" "--endpoints" $client)) }}
    {{- end }}
    {{- range append $steps (dict "name" "addresses" "args" (list "status" "--wait" "2m" "--endpoints" (join "," $urls))) }}
    {{- include "kuberaft.testContainer" (set . "root" $) | nindent 4 }}
    {{- end }}
  containers:
    {{- include "kuberaft.testContainer" (dict "name" "members" "args" $members "root" .) | nindent 4 }}
  volumes:
    {{- include "kuberaft.admin.volumes" . | trim | nindent 4 }}

{{- define "kuberaft.testContainer" -}}
- name: {{ .name }}
  image: {{ include "kuberaft.image" .root }}
  imagePullPolicy: {{ .root.Values.image.pullPolicy }}
  args:
    {{- toYaml .args | nindent 4 }}
  env:
    - name: POD_UID
      valueFrom:
        fieldRef:
          fieldPath: metadata.uid
    {{- include "kuberaft.admin.env" .root | trim | nindent 4 }}
  volumeMounts:
    {{- include "kuberaft.admin.mounts" .root | trim | nindent 4 }}
  {{- with (.root.Values.testPod).resources }}
  resources:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    {{- toYaml .root.Values.securityContext | nindent 4 }}
{{- end }}
