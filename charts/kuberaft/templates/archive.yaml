{{- if include "kuberaft.archive.isEnabled" . }}
{{- $archive := .Values.archive }}
{{- range $value := list "interval" "baseInterval" "logRetentionBytes" "objectStore" "persistence" }}
{{- if not (get $archive $value) }}
{{- fail (printf "archive.%s is missing; to upgrade from a chart without it, use --reset-then-reuse-values instead of --reuse-values" $value) }}
{{- end }}
{{- end }}
{{- $name := include "kuberaft.archive" . }}
{{- $store := $archive.objectStore }}
{{- $claim := default $name $archive.persistence.existingClaim }}
{{- if and $store.url $archive.persistence.existingClaim }}
{{- include "kuberaft.reject" (list $ "archive.objectStore.url and archive.persistence.existingClaim exclude each other") }}
{{- end }}
{{- if and (not $store.url) (or $store.secretName $store.env) }}
{{- include "kuberaft.reject" (list $ "archive.objectStore.secretName and env have no effect without archive.objectStore.url") }}
{{- end }}
{{- if .Values.backup.enabled }}
{{- $backups := .Values.backup.objectStore.url | default .Values.backup.persistence.existingClaim | default (include "kuberaft.backup" .) }}
{{- if eq (trimAll "/" $backups) (default $claim $store.url | trimAll "/") }}
{{- include "kuberaft.reject" (list $ (printf "backup and archive both use %s, where archive.keepFor would override the backups' retention: give them separate places" $backups)) }}
{{- end }}
{{- end }}
{{- range $label, $_ := include "kuberaft.archive.selectorLabels" . | fromYaml }}
{{- if hasKey (default dict $archive.podLabels) $label }}
{{- include "kuberaft.reject" (list $ (printf "archive.podLabels cannot set %s, which selects the archiver's pod" $label)) }}
{{- end }}
{{- end }}

{{- $env := print (include "kuberaft.admin.env" .) (include "kuberaft.objectStore.env" $store) | fromYamlArray }}
{{- $mounts := print (include "kuberaft.admin.mounts" .) (include "kuberaft.encryption.mounts" .) | fromYamlArray }}
{{- $volumes := print (include "kuberaft.admin.volumes" .) (include "kuberaft.encryption.volumes" .) | fromYamlArray }}
{{- if not $store.url }}
{{- $mounts = prepend $mounts (dict "name" "archive" "mountPath" "/archive") }}
{{- $volumes = prepend $volumes (dict "name" "archive" "persistentVolumeClaim" (dict "claimName" $claim)) }}
{{- end }}
{{- $env = concat $env (default list $archive.extraEnv) }}
{{- $mounts = concat $mounts (default list $archive.extraVolumeMounts) }}
{{- $volumes = concat $volumes (default list $archive.extraVolumes) }}
{{- include "kuberaft.checkMounts" (dict "root" $ "value" "archive" "mounts" $archive.extraVolumeMounts "volumes" $volumes) }}
---
# Follows the log through the client Service, so that members need no credentials for the store.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    app.kubernetes.io/component: archive
spec:
  replicas: 1
  strategy:
    {{- if $store.url }}
    # Two archivers do no harm, so the old one runs until the new one has started.
    type: RollingUpdate
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
    {{- else }}
    # The volume may attach to only one node.
    type: Recreate
    {{- end }}
  selector:
    matchLabels:
      {{- include "kuberaft.archive.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kuberaft.archive.selectorLabels" . | nindent 8 }}
        {{- with include "kuberaft.addedPodLabels" (list . $archive.podLabels) }}
        {{- . | nindent 8 }}
        {{- end }}
      {{- with $archive.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- with $archive.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # After SIGTERM, catching up takes up to 10 s, and the last upload waits 30 s for a silent store.
      terminationGracePeriodSeconds: 60
      {{- with include "kuberaft.pullSecrets" . | fromYamlArray }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "kuberaft.podSecurity" . | nindent 8 }}
      containers:
        - name: archive
          image: {{ include "kuberaft.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - archive
            - {{ printf "--to=%s" (default "/archive" $store.url) | quote }}
            - --interval={{ $archive.interval }}
            - --base-interval={{ $archive.baseInterval }}
            {{- with $archive.keepFor }}
            - --keep-for={{ . }}
            {{- end }}
            {{- if include "kuberaft.claim.isUsed" (list . "archive") }}
            {{- $size := include "kuberaft.claim.size" (dict "root" . "name" $name "component" "archive" "persistence" $archive.persistence) }}
            # The rest is for the file system.
            - --max-bytes={{ div (include "kuberaft.bytes" $size | mul 9) 10240 }}KiB
            {{- end }}
            - --metrics-addr=[::]:{{ .Values.ports.ops }}
            - --endpoints={{ include "kuberaft.ownUrl" . }}
            {{- with include "kuberaft.encryption.flag" . }}
            - {{ . }}
            {{- end }}
          {{- with $env }}
          env:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with $store.secretName }}
          envFrom:
            - secretRef:
                name: {{ . }}
          {{- end }}
          ports:
            - name: ops
              containerPort: {{ .Values.ports.ops }}
          # The port opens once the flags and the key are accepted. Alerts, not probes, report an archive that falls behind.
          readinessProbe:
            httpGet: { path: /metrics, port: ops }
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            {{- toYaml $archive.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          {{- with $mounts }}
          volumeMounts:
            {{- toYaml . | nindent 12 }}
          {{- end }}
      {{- $ofMembers := ternary (pick .Values "nodeSelector" "tolerations") dict (eq (include "kuberaft.archive.isImplied" .) "true") }}
      {{- range $field := list "nodeSelector" "tolerations" }}
      {{- with get $archive $field | default (get $ofMembers $field) }}
      {{ $field }}:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      affinity:
        {{- with $archive.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        # So that a lost node does not take a member's volume and the archive.
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "kuberaft.selectorLabels" . | nindent 20 }}
        {{- end }}
      {{- with $volumes }}
      volumes:
        {{- toYaml . | nindent 8 }}
      {{- end }}
---
# For Prometheus.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    app.kubernetes.io/component: archive
spec:
  clusterIP: None
  {{- with include "kuberaft.ipFamilies" . | trim }}
  {{- . | nindent 2 }}
  {{- end }}
  selector:
    {{- include "kuberaft.archive.selectorLabels" . | nindent 4 }}
  ports:
    - { name: ops, port: {{ .Values.ports.ops }}, targetPort: ops, appProtocol: http }
{{- if not (or $store.url $archive.persistence.existingClaim) }}
---
{{ include "kuberaft.keptClaim" (dict "root" . "name" $name "component" "archive" "persistence" $archive.persistence) }}
{{- end }}
{{- end }}
