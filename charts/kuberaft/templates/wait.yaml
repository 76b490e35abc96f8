{{- /* A parent's hooks and `--wait` expect a store that serves. Copying data can take longer than any default timeout. */}}
{{- $startsEmpty := not (or (.Values.follow).endpoints .Values.restore.url .Values.restore.claim) }}
{{- $replicas := include "kuberaft.replicas" . | int }}
{{- $getsReady := and (gt $replicas 0) (le $replicas (int .Values.maxMembers)) }}
{{- $isImplied := and (kindIs "invalid" .Values.waitJob.enabled) (include "kuberaft.isDependency" .) $startsEmpty $getsReady }}
{{- if or .Values.waitJob.enabled $isImplied }}
{{- $name := printf "%s-wait" (include "kuberaft.fullname" .) }}
{{- /* A rollout pauses after each pod but the last. The implied hook sees no rollout. */}}
{{- $pauses := ternary 0 (max 0 (sub $replicas 1)) (not .Values.waitJob.enabled) }}
{{- $seconds := add .Values.waitJob.timeoutSeconds (mul $pauses (int (.Values.upgrade).minReadySeconds)) }}
# Helm does not wait for a StatefulSet that replaces its pods itself; this hook does.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    app.kubernetes.io/component: wait
  annotations:
    helm.sh/hook: post-install{{ if not $isImplied }},post-upgrade,post-rollback{{ end }}
    # Before the hooks of a parent chart, which may use the store.
    helm.sh/hook-weight: "-100"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    {{- if $isImplied }}
    # Argo CD would run it after every sync. It waits for ready pods by itself.
    argocd.argoproj.io/hook: Skip
    {{- end }}
spec:
  # The pod itself continues until the time is over; it is only replaced if it is evicted.
  backoffLimit: 3
  activeDeadlineSeconds: {{ add $seconds 15 }}
  template:
    metadata:
      labels:
        {{- include "kuberaft.jobLabels" . | nindent 8 }}
        app.kubernetes.io/component: wait
        {{- with include "kuberaft.addedPodLabels" (list . dict) }}
        {{- . | nindent 8 }}
        {{- end }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      {{- with include "kuberaft.pullSecrets" . | fromYamlArray }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "kuberaft.podSecurityWithoutVolumes" . | nindent 8 }}
      containers:
        - name: wait
          image: {{ include "kuberaft.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - status
            - --wait={{ $seconds }}s
            - --statefulset={{ include "kuberaft.fullname" . }}
            - --endpoints={{ include "kuberaft.ownUrl" . }}
            - --output=table
          resources:
            {{- toYaml .Values.waitJob.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    app.kubernetes.io/component: wait
---
# It reads the Secret through the API server, because a mounted one would hide why the members have not filled it.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    app.kubernetes.io/component: wait
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ include "kuberaft.fullname" . }}]
    verbs: [get]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ include "kuberaft.auth.configMap" . }}, {{ include "kuberaft.latch" . }}]
    verbs: [get]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "kuberaft.fullname" . }}-administrator]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    app.kubernetes.io/component: wait
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
{{- end }}
