{{/* Refuses values of `restore` and `backupEncryption` that have no effect. */}}
{{- define "kuberaft.restore.check" -}}
{{- $restore := .Values.restore }}
{{- range $value := list "toRevision" "toTime" "timeline" "acceptEnd" "cluster" }}
{{- if and (get $restore $value) (not (or $restore.url $restore.claim)) }}
{{- include "kuberaft.reject" (list $ (printf "restore.%s has no effect without restore.url or restore.claim: remove it" $value)) }}
{{- end }}
{{- end }}
{{- range $value := list "extraEnv" "extraVolumes" "extraVolumeMounts" }}
{{- if and (get $restore $value) (not $restore.url) }}
{{- include "kuberaft.reject" (list $ (printf "restore.%s has no effect without restore.url: remove it" $value)) }}
{{- end }}
{{- end }}
{{- with $restore }}
{{- if and .toRevision .toTime }}
{{- include "kuberaft.reject" (list $ "restore.toRevision and restore.toTime exclude each other") }}
{{- end }}
{{- if and (or .toRevision .toTime .timeline .acceptEnd .cluster) (hasSuffix ".snapshot" .url) }}
{{- include "kuberaft.reject" (list $ "restore.toRevision, toTime, timeline, acceptEnd and cluster need the URL of an archive, but restore.url names a single backup") }}
{{- end }}
{{- if and .claim (or .url ($.Values.follow).endpoints ($.Values.recover).cluster) }}
{{- include "kuberaft.reject" (list $ "restore.claim excludes restore.url, follow.endpoints and recover.cluster: choose one source of data") }}
{{- end }}
{{- if and .claim (not $.Values.persistence.enabled) }}
{{- include "kuberaft.reject" (list $ "restore.claim needs persistence.enabled") }}
{{- end }}
{{- end }}
{{- if and (.Values.backupEncryption).secretName (not (or .Values.backup.enabled (include "kuberaft.archive.isEnabled" .) $restore.url $restore.claim)) }}
{{- include "kuberaft.reject" (list $ "backupEncryption.secretName has no effect without backup.enabled, archive.enabled, restore.url or restore.claim") }}
{{- end }}
{{- end }}

{{/* The flags that choose the state to restore, as a JSON list. */}}
{{- define "kuberaft.restore.point" -}}
{{- $restore := .Values.restore }}
{{- $flags := list }}
{{- range $flag, $value := dict "to-revision" $restore.toRevision "to-time" $restore.toTime "cluster" $restore.cluster "timeline" $restore.timeline }}
{{- if $value }}
{{- /* A number from a values file is a float, which prints with an exponent. */}}
{{- $flags = append $flags (printf "--%s=%v" $flag (ternary $value (int64 $value) (kindIs "string" $value))) }}
{{- end }}
{{- end }}
{{- if $restore.acceptEnd }}
{{- $flags = append $flags "--accept-end" }}
{{- end }}
{{- toJson $flags }}
{{- end }}

{{/* What `kuberaft restore-release` reads, in the form of the values `archive` and `backup`, as JSON. Empty if there is nothing. */}}
{{- define "kuberaft.restore.source" -}}
{{- $component := ternary "archive" "backup" (eq (include "kuberaft.archive.isEnabled" .) "true") }}
{{- if .Values.restore.claim }}
{{- dict "claim" .Values.restore.claim | toJson }}
{{- else if or (eq $component "archive") .Values.backup.enabled }}
{{- $source := pick (get .Values $component) "objectStore" "serviceAccountName" "extraEnv" "extraVolumes" "extraVolumeMounts" "podLabels" "podAnnotations" }}
{{- if not ($source.objectStore).url }}
{{- $_ := set $source "claim" (((get .Values $component).persistence).existingClaim | default (include (print "kuberaft." $component) .)) }}
{{- end }}
{{- toJson $source }}
{{- end }}
{{- end }}

{{/* The pod that restores into the first member's volume. It is placed like a member, because that volume is provisioned for it. */}}
{{- define "kuberaft.restore.pod" -}}
{{- $source := include "kuberaft.restore.source" . | fromJson }}
{{- $first := printf "%s-0" (include "kuberaft.fullname" .) }}
{{- $mounts := print "- { name: data, mountPath: /var/lib/kuberaft }" (include "kuberaft.encryption.mounts" .) | fromYamlArray }}
{{- $volumes := printf "- { name: data, persistentVolumeClaim: { claimName: data-%s } }%s" $first (include "kuberaft.encryption.volumes" .) | fromYamlArray }}
{{- with $source.claim }}
{{- $mounts = append $mounts (dict "name" "restored" "mountPath" "/restored" "readOnly" true) }}
{{- $volumes = append $volumes (dict "name" "restored" "persistentVolumeClaim" (dict "claimName" .)) }}
{{- end }}
{{- $args := list "snapshot" "restore" (default "/restored" ($source.objectStore).url) "--data-dir=/var/lib/kuberaft/data" (print "--name=" $first) "--output=json" -}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "kuberaft.fullname" . }}-restore
  labels:
    app.kubernetes.io/part-of: {{ quote .Release.Name }}
    app.kubernetes.io/component: restore
    sidecar.istio.io/inject: "false"
    {{- with include "kuberaft.addedPodLabels" (list . $source.podLabels "app.kubernetes.io/part-of" "sidecar.istio.io/inject") }}
    {{- . | nindent 4 }}
    {{- end }}
  annotations: {{ merge (dict "linkerd.io/inject" "disabled") (default dict $source.podAnnotations) | toJson }}
spec:
  restartPolicy: Never
  {{- with $source.serviceAccountName }}
  serviceAccountName: {{ . }}
  {{- end }}
  automountServiceAccountToken: false
  enableServiceLinks: false
  imagePullSecrets: {{ include "kuberaft.pullSecrets" . | fromYamlArray | toJson }}
  securityContext: {{ include "kuberaft.podSecurity" . | fromYaml | toJson }}
  containers:
    - name: restore
      image: {{ include "kuberaft.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args: {{ append $args (include "kuberaft.encryption.flag" .) | compact | toJson }}
      env: {{ concat (include "kuberaft.objectStore.env" (default dict $source.objectStore) | fromYamlArray) (default list $source.extraEnv) | default list | toJson }}
      {{- with ($source.objectStore).secretName }}
      envFrom: [{ secretRef: { name: {{ quote . }} } }]
      {{- end }}
      resources: {{ toJson .Values.resources }}
      securityContext: {{ toJson .Values.securityContext }}
      volumeMounts: {{ concat $mounts (default list $source.extraVolumeMounts) | toJson }}
  nodeSelector: {{ toJson .Values.nodeSelector }}
  tolerations: {{ toJson .Values.tolerations }}
  affinity: {{ pick (default dict .Values.affinity) "nodeAffinity" | toJson }}
  volumes: {{ concat $volumes (default list $source.extraVolumes) | toJson }}
{{- end }}

{{- define "kuberaft.restore.rules" -}}
{{ include "kuberaft.recover.rules" . }}
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [{{ include "kuberaft.fullname" . }}-restore]
  verbs: [get]
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  resourceNames: [{{ quote .Values.restore.claim }}]
  verbs: [get]
- apiGroups: [""]
  resources: [pods]
  resourceNames: [{{ include "kuberaft.fullname" . }}-restore]
  verbs: [get, delete]
- apiGroups: [""]
  resources: [pods/log]
  resourceNames: [{{ include "kuberaft.fullname" . }}-restore]
  verbs: [get]
# For the first member's claim, and to find the node that has the source attached. RBAC cannot limit these verbs by name.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [create]
- apiGroups: [""]
  resources: [pods]
  verbs: [list]
{{- end }}
