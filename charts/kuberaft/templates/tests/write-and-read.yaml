{{- $client := printf "%s://%s:%v" (include "kuberaft.scheme" .) (include "kuberaft.fullname" .) .Values.ports.client }}
{{- /* Differs with each run, although the rendering is always the same. */}}
{{- $value := "$(POD_UID)" }}
{{- $members := list "status" "--members" "--wait" "2m" "--endpoints" $client }}
{{- if include "kuberaft.tls.client" . }}
{{- /* Members are asked at their pods' addresses. */}}
{{- $members = concat $members (list "--tls-server-name" (include "kuberaft.fullname" .)) }}
{{- end }}
{{- /* A follower has the users of its source, whatever the values declare. */}}
{{- $follows := (.Values.follow).endpoints }}
{{- $hasAuth := or $follows (include "kuberaft.auth.document" .) (include "kuberaft.auth.adminEnv" .) }}
{{- $env := include "kuberaft.tls.clientEnv" . }}
{{- $mounts := include "kuberaft.tls.clientMounts" . }}
{{- $volumes := include "kuberaft.tls.clientVolumes" . }}
{{- if $hasAuth }}
{{- $env = printf "%s%s" (include "kuberaft.admin.env" .) $env }}
{{- $mounts = printf "%s%s" (include "kuberaft.admin.mounts" .) $mounts }}
{{- $volumes = printf "%s%s" (include "kuberaft.admin.volumes" .) $volumes }}
{{- end }}
{{- $container := dict "root" . "env" $env "mounts" $mounts }}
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
    {{- include (ternary "kuberaft.podSecurity" "kuberaft.podSecurityWithoutVolumes" (not (not $hasAuth))) . | nindent 4 }}
  {{- with .Values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  # A write through the client Service, then a linearizable read of the same, then every member asked whether it is ready
  # and who leads. One after the other: the first that fails ends it.
  initContainers:
    {{- $steps := list (dict "name" "put" "args" (list "put" "--endpoints" $client "helm-test" $value)) }}
    {{- $steps = append $steps (dict "name" "get" "args" (list "get" "--endpoints" $client "--expect" $value "helm-test")) }}
    {{- if $follows }}
    # A follower would refuse the write, or send it to its source, so its status is checked instead.
    {{- $steps = list (dict "name" "follow" "args" (list "follow" "status" "--endpoints" $client)) }}
    {{- end }}
    {{- range $steps }}
    {{- include "kuberaft.testContainer" (merge . $container) | nindent 4 }}
    {{- end }}
  containers:
    {{- include "kuberaft.testContainer" (merge (dict "name" "members" "args" $members) $container) | nindent 4 }}
  {{- with trim $volumes }}
  volumes:
    {{- . | nindent 4 }}
  {{- end }}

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
  {{- with trim .env }}
    {{- . | nindent 4 }}
  {{- end }}
  {{- with trim .mounts }}
  volumeMounts:
    {{- . | nindent 4 }}
  {{- end }}
  {{- with (.root.Values.testPod).resources }}
  resources:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    {{- toYaml .root.Values.securityContext | nindent 4 }}
{{- end }}
