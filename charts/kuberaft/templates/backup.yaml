{{- if .Values.backup.enabled }}
{{- $backup := .Values.backup }}
{{- $name := include "kuberaft.backup" . }}
{{- $claim := default $name $backup.persistence.existingClaim }}
{{- $url := $backup.objectStore.url }}
{{- $jobs := dict "save" $backup.schedule }}
{{- with $backup.check.schedule }}
{{- $_ := set $jobs "check" . }}
{{- end }}
{{- range $job, $schedule := $jobs }}
{{- $isSave := eq $job "save" }}
{{- with $ }}
{{- $env := include "kuberaft.objectStore.env" $backup.objectStore }}
{{- $mounts := "" }}
{{- $volumes := "" }}
{{- if $isSave }}
{{- $env = print (include "kuberaft.admin.env" .) $env }}
{{- $mounts = include "kuberaft.admin.mounts" . }}
{{- $volumes = include "kuberaft.admin.volumes" . }}
{{- end }}
{{- $mounts = print $mounts (include "kuberaft.encryption.mounts" .) }}
{{- $volumes = print $volumes (include "kuberaft.encryption.volumes" .) }}
{{- if not $url }}
{{- $mounts = printf "- name: backups\n  mountPath: /backups\n%s" (trim $mounts) }}
{{- $volumes = printf "- name: backups\n  persistentVolumeClaim:\n    claimName: %s\n%s" $claim (trim $volumes) }}
{{- end }}
{{- with $backup.extraEnv }}
{{- $env = printf "%s\n%s" (trim $env) (toYaml .) }}
{{- end }}
{{- with $backup.extraVolumeMounts }}
{{- $mounts = printf "%s\n%s" (trim $mounts) (toYaml .) }}
{{- end }}
{{- with $backup.extraVolumes }}
{{- $volumes = printf "%s\n%s" (trim $volumes) (toYaml .) }}
{{- end }}
{{- include "kuberaft.checkMounts" (dict "root" $ "value" "backup" "mounts" $backup.extraVolumeMounts "volumes" (fromYamlArray $volumes)) }}
---
{{- if $isSave }}
# Saves the whole state through the client Service. A backup gets its name only once it is verified, and only then the
# oldest goes.
{{- else }}
# Reads the newest backup where it is kept, every byte.
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ if $isSave }}{{ $name }}{{ else }}{{ include "kuberaft.backup.check" . }}{{ end }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    app.kubernetes.io/component: backup
spec:
  schedule: {{ $schedule | quote }}
  {{- with $backup.timeZone }}
  timeZone: {{ . }}
  {{- end }}
  suspend: {{ $backup.suspend }}
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  successfulJobsHistoryLimit: 1
  failedJobsHistoryLimit: 3
  jobTemplate:
    metadata:
      annotations:
        {{- $shared := pick .Values "global" "imagePullSecrets" "commonLabels" "podSecurityContext" "securityContext" "openshift" }}
        # By this the leader tells a run that began with other values.
        kuberaft.io/template-hash: {{ list $backup $env $volumes $shared (include "kuberaft.image" .) .Values.image.pullPolicy | toJson | sha256sum | trunc 12 | quote }}
    spec:
      backoffLimit: {{ $backup.retries }}
      template:
        metadata:
          labels:
            {{- include "kuberaft.jobLabels" . | nindent 12 }}
            app.kubernetes.io/component: backup
            {{- with include "kuberaft.addedPodLabels" (list . $backup.podLabels) }}
            {{- . | nindent 12 }}
            {{- end }}
          {{- with $backup.podAnnotations }}
          annotations:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        spec:
          restartPolicy: Never
          {{- with $backup.serviceAccountName }}
          serviceAccountName: {{ . }}
          {{- end }}
          automountServiceAccountToken: false
          enableServiceLinks: false
          {{- with include "kuberaft.pullSecrets" . | fromYamlArray }}
          imagePullSecrets:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            {{- include "kuberaft.podSecurity" . | nindent 12 }}
          containers:
            - name: backup
              image: {{ include "kuberaft.image" . }}
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              args:
                - snapshot
                {{- if $isSave }}
                - save
                - --to={{ default "/backups" $url }}
                - --keep={{ $backup.keep }}
                {{- with $backup.keepFor }}
                - --keep-for={{ . }}
                {{- end }}
                - --endpoints={{ include "kuberaft.ownUrl" . }}
                # Until a node begins to send; retries take care of the rest.
                - --timeout=30s
                {{- else }}
                - inspect
                - {{ default "/backups" $url }}
                {{- end }}
                {{- with include "kuberaft.encryption.flag" . }}
                - {{ . }}
                {{- end }}
              {{- with trim $env }}
              env:
                {{- . | nindent 16 }}
              {{- end }}
              {{- with $backup.objectStore.secretName }}
              envFrom:
                - secretRef:
                    name: {{ . }}
              {{- end }}
              resources:
                {{- toYaml (ternary $backup.resources $backup.check.resources $isSave) | nindent 16 }}
              securityContext:
                {{- toYaml .Values.securityContext | nindent 16 }}
              {{- with trim $mounts }}
              volumeMounts:
                {{- . | nindent 16 }}
              {{- end }}
          {{- with $backup.nodeSelector }}
          nodeSelector:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with $backup.tolerations }}
          tolerations:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with $backup.affinity }}
          affinity:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with trim $volumes }}
          volumes:
            {{- . | nindent 12 }}
          {{- end }}
{{- end }}
{{- end }}
{{- if not (or $url $backup.persistence.existingClaim) }}
---
{{ include "kuberaft.keptClaim" (dict "root" . "name" $name "component" "backup" "persistence" $backup.persistence) }}
{{- end }}
{{- end }}
