{{- range $component, $_ := include "kuberaft.claims" . | fromJson }}
{{- with $ }}
{{- $claim := dict "root" . "name" (include (print "kuberaft." $component) .) "component" $component }}
{{- $hasPod := and (eq $component "archive") (include "kuberaft.claim.isUsed" (list . $component)) }}
{{- if and (not $hasPod) (ne (include "kuberaft.claim.live" $claim | fromJson | dig "status" "phase" "") "Bound") }}
{{- $pod := include "kuberaft.bind.pod" $claim }}
---
# Most StorageClasses bind a claim only once a pod uses it, so `helm install --wait` would wait for the first backup. This Job
# uses the claim at once. It is no hook, because those run after the wait.
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* A Job's pod cannot be changed. */}}
  name: {{ include "kuberaft.fullname" . | trunc 48 | trimSuffix "-" }}-bind-{{ sha256sum $pod | trunc 6 }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    app.kubernetes.io/component: bind
spec:
  template:
    {{- $pod | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Labelled like the pods of kuberaft.apiJob, and placed like those of the claim's component. */}}
{{- define "kuberaft.bind.pod" -}}
{{- with .root -}}
metadata:
  labels:
    app.kubernetes.io/part-of: {{ quote .Release.Name }}
    app.kubernetes.io/component: bind
    sidecar.istio.io/inject: "false"
    {{- with include "kuberaft.addedPodLabels" (list . dict "app.kubernetes.io/part-of" "sidecar.istio.io/inject") }}
    {{- . | nindent 4 }}
    {{- end }}
  annotations:
    linkerd.io/inject: disabled
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- with include "kuberaft.pullSecrets" . | fromYamlArray }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    {{- include "kuberaft.podSecurityWithoutVolumes" . | nindent 4 }}
  containers:
    - name: bind
      image: {{ include "kuberaft.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args: [--version]
      resources:
        {{- toYaml .Values.waitJob.resources | nindent 8 }}
      securityContext:
        {{- toYaml .Values.securityContext | nindent 8 }}
  {{- range $field := list "nodeSelector" "tolerations" "affinity" }}
  {{- with get (get $.root.Values $.component | default dict) $field }}
  {{ $field }}:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
  volumes:
    - name: backups
      persistentVolumeClaim:
        claimName: {{ $.name }}
{{- end }}
{{- end }}
