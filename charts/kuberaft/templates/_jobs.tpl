{{/*
A Job that acts on the release through the API server, with its service account and Role. Takes the `root` context, the `component`,
the `args`, the Role's `rules` and optionally `ttl` and `attempt`.

It is no hook: Helm would wait for it, and Argo CD would start it only once the release is healthy. A Job cannot be changed, so its
name has a hash of the values and the attempt. Its pod lacks the release's `instance` label, by which people wait for ready pods. It stays
out of service meshes, because a proxy would keep it running.
*/}}
{{- define "kuberaft.apiJob" -}}
{{- $root := .root }}
{{- $name := printf "%s-%s" (include "kuberaft.fullname" $root) .component }}
{{- $hash := list $root.Values $name $root.Chart.Version $root.Chart.AppVersion .ttl .attempt | toJson | sha256sum | trunc 6 }}
{{- $labels := printf "%s\napp.kubernetes.io/component: %s" (include "kuberaft.labels" $root) .component -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ printf "%s-%s-%s" (include "kuberaft.fullname" $root | trunc 48 | trimSuffix "-") .component $hash }}
  namespace: {{ $root.Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  {{- if .ttl }}
  annotations:
    # Otherwise Flux creates the Job again whenever it has expired.
    helm.toolkit.fluxcd.io/driftDetection: disabled
  {{- end }}
spec:
  backoffLimit: 0
  {{- with .ttl }}
  ttlSecondsAfterFinished: {{ . }}
  {{- end }}
  template:
    metadata:
      labels:
        app.kubernetes.io/part-of: {{ quote $root.Release.Name }}
        app.kubernetes.io/component: {{ .component }}
        sidecar.istio.io/inject: "false"
        {{- with include "kuberaft.addedPodLabels" (list $root dict "app.kubernetes.io/part-of" "sidecar.istio.io/inject") }}
        {{- . | nindent 8 }}
        {{- end }}
      annotations:
        linkerd.io/inject: disabled
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      {{- with include "kuberaft.pullSecrets" $root | fromYamlArray }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "kuberaft.podSecurityWithoutVolumes" $root | nindent 8 }}
      containers:
        - name: {{ .component }}
          image: {{ include "kuberaft.image" $root }}
          imagePullPolicy: {{ $root.Values.image.pullPolicy }}
          args: {{ toJson .args }}
          resources:
            {{- toYaml $root.Values.waitJob.resources | nindent 12 }}
          securityContext:
            {{- toYaml $root.Values.securityContext | nindent 12 }}
      {{- with $root.Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $root.Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ $root.Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ $root.Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  {{- .rules | trim | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ $root.Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ $root.Release.Namespace }}
{{- end }}

{{/* One name for each possible member under any maxMembers, as a list. Takes the context and a format for the full name and the ordinal. */}}
{{- define "kuberaft.perMember" -}}
{{- $root := index . 0 }}
{{- $names := list }}
{{- range $ordinal := until 9 }}
{{- $names = append $names (printf (index $ 1) (include "kuberaft.fullname" $root) $ordinal) }}
{{- end }}
{{- toJson $names }}
{{- end }}

{{- define "kuberaft.repair.rules" -}}
- apiGroups: [apps]
  resources: [statefulsets]
  resourceNames: [{{ include "kuberaft.fullname" . }}]
  verbs: [get]
- apiGroups: [""]
  resources: [pods]
  resourceNames: {{ include "kuberaft.perMember" (list . "%s-%d") }}
  verbs: [get, delete]
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  resourceNames: {{ include "kuberaft.perMember" (list . "data-%s-%d") }}
  verbs: [get]
- apiGroups: [rbac.authorization.k8s.io]
  resources: [rolebindings]
  resourceNames: [{{ include "kuberaft.fullname" . }}]
  verbs: [get]
{{- end }}

{{- define "kuberaft.recover.rules" -}}
- apiGroups: [apps]
  resources: [statefulsets]
  resourceNames: [{{ include "kuberaft.fullname" . }}]
  verbs: [get, patch]
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [{{ include "kuberaft.latch" . }}]
  verbs: [get, patch]
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  resourceNames: {{ include "kuberaft.perMember" (list . "data-%s-%d") }}
  verbs: [get, delete]
- apiGroups: [""]
  resources: [pods]
  resourceNames: {{ include "kuberaft.perMember" (list . "%s-%d") }}
  verbs: [get]
- apiGroups: [""]
  resources: [pods]
  resourceNames: {{ include "kuberaft.perMember" (list . "%s-recover-%d") }}
  verbs: [get, delete]
- apiGroups: [""]
  resources: [pods/log]
  resourceNames: {{ include "kuberaft.perMember" (list . "%s-recover-%d") }}
  verbs: [get]
# RBAC cannot limit this verb by name.
- apiGroups: [""]
  resources: [pods]
  verbs: [create]
{{- end }}
