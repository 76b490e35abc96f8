{{- define "kuberaft.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 52 | trimAll "-_" }}
{{- end }}

{{- define "kuberaft.isDependency" -}}
{{- if contains "/charts/" .Template.BasePath }}true{{ end }}
{{- end }}

{{/* The label `release` of metrics and alerts. The dashboard tells clusters apart by it, and a parent chart may have several. */}}
{{- define "kuberaft.releaseLabel" -}}
{{- $name := include "kuberaft.name" . }}
{{- .Release.Name }}{{ if and (include "kuberaft.isDependency" .) (ne $name "kuberaft") }}-{{ $name }}{{ end }}
{{- end }}

{{/* Cut to 52 characters: a StatefulSet's pods and their controller revision hash need the rest of 63. */}}
{{- define "kuberaft.fullname" -}}
{{- if .Values.fullnameOverride }}
{{- .Values.fullnameOverride | trunc 52 | trimSuffix "-" }}
{{- else }}
{{- /* An alias may have capitals and underscores, which are valid in a label but not in a name. */}}
{{- $name := include "kuberaft.name" . | lower | replace "_" "-" }}
{{- if contains $name .Release.Name }}
{{- .Release.Name | trunc 52 | trimSuffix "-" }}
{{- else }}
{{- printf "%s-%s" .Release.Name $name | trunc 52 | trimSuffix "-" }}
{{- end }}
{{- end }}
{{- end }}

{{- define "kuberaft.headless" -}}
{{- printf "%s-peers" (include "kuberaft.fullname" .) }}
{{- end }}

{{- define "kuberaft.latch" -}}
{{- printf "%s-cluster" (include "kuberaft.fullname" .) }}
{{- end }}

{{/* A CronJob's name has at most 52 characters. */}}
{{- define "kuberaft.backup" -}}
{{- printf "%s-backup" (include "kuberaft.fullname" . | trunc 45 | trimSuffix "-") }}
{{- end }}

{{/* Short names of the Services and pods, which no other rule of the client port allows, and those of the values. */}}
{{- define "kuberaft.allowedHosts" -}}
{{- $services := list (include "kuberaft.fullname" .) (include "kuberaft.headless" .) }}
{{- if .Values.leaderService.enabled }}
{{- $services = append $services (printf "%s-leader" (include "kuberaft.fullname" .)) }}
{{- end }}
{{- $hosts := list }}
{{- range $service := $services }}
{{- $hosts = append $hosts (printf "%s.%s" $service $.Release.Namespace) }}
{{- end }}
{{- $pods := printf "*.%s" (include "kuberaft.headless" .) }}
{{- $public := concat (ternary .Values.ingress.hosts list .Values.ingress.enabled) (ternary .Values.httpRoute.hostnames list .Values.httpRoute.enabled) }}
{{- concat $hosts (list $pods (printf "%s.%s" $pods .Release.Namespace)) $public .Values.allowedHosts | uniq | join "," }}
{{- end }}

{{- define "kuberaft.serviceAccountName" -}}
{{- if .Values.serviceAccount.create }}
{{- default (include "kuberaft.fullname" .) .Values.serviceAccount.name }}
{{- else }}
{{- default "default" .Values.serviceAccount.name }}
{{- end }}
{{- end }}

{{/* A registry replaces the host that the repository begins with, if it has one. */}}
{{- define "kuberaft.image" -}}
{{- $repository := .Values.image.repository }}
{{- $global := (.Values.global).imageRegistry }}
{{- with .Values.image.registry | default (ternary $global "" (kindIs "string" $global)) | trimSuffix "/" }}
{{- $host := splitList "/" $repository | first }}
{{- if and (contains "/" $repository) (or (contains "." $host) (contains ":" $host) (eq $host "localhost")) }}
{{- $repository = trimPrefix (printf "%s/" $host) $repository }}
{{- end }}
{{- $repository = printf "%s/%s" . $repository }}
{{- end }}
{{- if .Values.image.digest }}
{{- printf "%s@%s" $repository .Values.image.digest }}
{{- else }}
{{- if regexMatch `^v?0\.1\.[0-9]+$` (toString .Values.image.tag) }}
{{- include "kuberaft.reject" (list . (printf "image.tag=%s is too old for this chart: its members would serve every client. Remove the value, or use the chart of that version" .Values.image.tag)) }}
{{- end }}
{{- printf "%s:%s" $repository (default .Chart.AppVersion .Values.image.tag) }}
{{- end }}
{{- end }}

{{/* Secrets to pull the image with; as a name, or as a pod has them. The parent chart owns `global`, so other shapes are skipped. */}}
{{- define "kuberaft.pullSecrets" -}}
{{- $secrets := list }}
{{- $global := (.Values.global).imagePullSecrets }}
{{- range $name := concat (ternary $global (list $global) (kindIs "slice" $global)) (default list .Values.imagePullSecrets) }}
{{- if kindIs "map" $name }}
{{- $name = $name.name }}
{{- end }}
{{- if and $name (kindIs "string" $name) }}
{{- $secrets = append $secrets (dict "name" $name) }}
{{- end }}
{{- end }}
{{- $secrets | uniq | toYaml }}
{{- end }}

{{/* OpenShift gives each namespace user and group ids of its own, and refuses others. */}}
{{- define "kuberaft.podSecurity" -}}
{{- $isOpenShift := .Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- if eq (toString .Values.openshift) "auto" | ternary $isOpenShift (eq (toString .Values.openshift) "true") }}
{{- omit .Values.podSecurityContext "runAsUser" "runAsGroup" "fsGroup" | toYaml }}
{{- else }}
{{- toYaml .Values.podSecurityContext }}
{{- end }}
{{- end }}

{{/* The chart's own variables. Those of the values take their place: a list with a name twice is refused by Helm 4. */}}
{{- define "kuberaft.memberEnv" -}}
{{- $variables := include "kuberaft.ownEnv" . | fromYamlArray }}
{{- range $name, $value := .Values.config }}
{{- /* A number from a values file is a float, which toString prints with an exponent. */}}
{{- $variables = append $variables (dict "name" $name "value" (ternary $value (toJson $value) (kindIs "string" $value))) }}
{{- end }}
{{- $variables = concat $variables .Values.extraEnv }}
{{- $last := dict }}
{{- range $at, $variable := $variables }}
{{- $_ := set $last $variable.name $at }}
{{- end }}
{{- $once := list }}
{{- range $at, $variable := $variables }}
{{- if eq $at (get $last $variable.name) }}
{{- $once = append $once $variable }}
{{- end }}
{{- end }}
{{- toYaml $once }}
{{- end }}

{{/* The value that members get for a variable, if the chart can see it. Takes the context and the variable's name. */}}
{{- define "kuberaft.setting" -}}
{{- range include "kuberaft.memberEnv" (first .) | fromYamlArray }}
{{- if eq .name (last $) }}{{ default "" .value }}{{ end }}
{{- end }}
{{- end }}

{{- define "kuberaft.ownEnv" -}}
- name: KUBERAFT_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: KUBERAFT_KUBE_NAMESPACE
  valueFrom:
    fieldRef:
      fieldPath: metadata.namespace
- name: KUBERAFT_POD_IP
  valueFrom:
    fieldRef:
      fieldPath: status.podIP
- name: KUBERAFT_DISCOVERY
  value: kube
# A pod that was scaled away and is wanted again comes back as a new member.
- name: KUBERAFT_JOIN
  value: always
- name: KUBERAFT_KUBE_STATEFULSET
  value: {{ include "kuberaft.fullname" . }}
- name: KUBERAFT_KUBE_SERVICE
  value: {{ include "kuberaft.headless" . }}
- name: KUBERAFT_KUBE_LATCH
  value: {{ include "kuberaft.latch" . }}
- name: KUBERAFT_KUBE_MAX_MEMBERS
  value: {{ .Values.maxMembers | quote }}
- name: KUBERAFT_DATA_DIR
  value: /var/lib/kuberaft/data
- name: KUBERAFT_CLIENT_ADDR
  value: "[::]:{{ .Values.ports.client }}"
# A name that the certificate has, unlike the pod's address.
- name: KUBERAFT_ADVERTISE_CLIENT_ADDR
  value: "$(KUBERAFT_NAME).{{ include "kuberaft.headless" . }}.{{ .Release.Namespace }}.svc:{{ .Values.ports.client }}"
- name: KUBERAFT_PEER_ADDR
  value: "[::]:{{ .Values.ports.peer }}"
- name: KUBERAFT_OPS_ADDR
  value: "[::]:{{ .Values.ports.ops }}"
- name: KUBERAFT_ETCD_ADDR
  value: "[::]:{{ .Values.ports.etcd }}"
{{- if and (ne (int .Values.ports.client) 7001) (not (include "kuberaft.tls.isRequired" .)) }}
# For commands that are given in the pod.
- name: KUBERAFT_ENDPOINTS
  value: "127.0.0.1:{{ .Values.ports.client }}"
{{- end }}
- name: KUBERAFT_SHUTDOWN_DELAY
  value: {{ .Values.shutdownDelay }}
- name: KUBERAFT_ALLOWED_HOSTS
  value: {{ include "kuberaft.allowedHosts" . | quote }}
{{- if ne .Values.adminAccess "loopback" }}
- name: KUBERAFT_ADMIN_ACCESS
  value: {{ .Values.adminAccess }}
{{- end }}
{{- with .Values.memoryQuotaBytes }}
- name: KUBERAFT_MEMORY_QUOTA_BYTES
  value: {{ quote . }}
{{- end }}
{{- with .Values.valueMemory }}
- name: KUBERAFT_VALUE_MEMORY
  value: {{ quote . }}
{{- end }}
{{- with .Values.quotaBytes }}
- name: KUBERAFT_QUOTA_BYTES
  value: {{ quote . }}
{{- end }}
{{- with .Values.txnOpsMax }}
- name: KUBERAFT_TXN_OPS_MAX
  value: {{ int64 . | quote }}
{{- end }}
{{- with .Values.keyBytesMax }}
- name: KUBERAFT_KEY_BYTES_MAX
  value: {{ quote . }}
{{- end }}
{{- with .Values.longKeys }}
- name: KUBERAFT_LONG_KEYS
  value: {{ quote . }}
{{- end }}
{{- with .Values.valueBytesMax }}
- name: KUBERAFT_VALUE_BYTES_MAX
  value: {{ quote . }}
{{- end }}
{{- with .Values.requestBytesMax }}
- name: KUBERAFT_REQUEST_BYTES_MAX
  value: {{ quote . }}
{{- end }}
{{- with .Values.streamsMax }}
- name: KUBERAFT_STREAMS_MAX
  value: {{ int64 . | quote }}
{{- end }}
{{- with (.Values.upgrade).finalizeAfter }}
- name: KUBERAFT_FINALIZE_AFTER
  value: {{ quote . }}
{{- end }}
{{- if include "kuberaft.archive.isEnabled" . }}
- name: KUBERAFT_LOG_RETENTION_BYTES
  value: {{ include "kuberaft.archive.logRetention" . }}
{{- end }}
{{- with include "kuberaft.cpuResource" . }}
# Rounded up to whole cores. The divisor is explicit because GitOps tools see the API server's default as drift.
- name: KUBERAFT_CPUS
  valueFrom:
    resourceFieldRef:
      resource: {{ . }}
      divisor: "1"
{{- end }}
- name: KUBERAFT_LOG_FORMAT
  value: json
{{- with include "kuberaft.auth.memberEnv" . | trim }}
{{- . | nindent 0 }}
{{- end }}
{{- with include "kuberaft.follow.memberEnv" . | trim }}
{{- . | nindent 0 }}
{{- end }}
{{- with include "kuberaft.tls.memberEnv" . | trim }}
{{- . | nindent 0 }}
{{- end }}
{{- end }}

{{/* The resource that sizes a member's threads: the CPU limit, else the request. Zero counts as unset, as in Kubernetes. */}}
{{- define "kuberaft.cpuResource" -}}
{{- $resource := "" }}
{{- range $kind := list "requests" "limits" }}
{{- $cpu := (get (default dict $.Values.resources) $kind | default dict).cpu }}
{{- if regexMatch "^[+0.]*[1-9]" (toString $cpu) }}
{{- $resource = printf "%s.cpu" $kind }}
{{- end }}
{{- end }}
{{- $resource }}
{{- end }}

{{/* What a mesh or a load balancer is told of the ports for clients. Nothing unless TLS is required: they take HTTP/1.1 and gRPC, and a
mesh would carry only the one that is declared. */}}
{{- define "kuberaft.clientProtocol" -}}
{{- if include "kuberaft.tls.isRequired" . }}https{{ end }}
{{- end }}

{{/* Whether Services have IPv4, IPv6 or both. */}}
{{- define "kuberaft.ipFamilies" -}}
{{- with .Values.service.ipFamilyPolicy }}
ipFamilyPolicy: {{ . }}
{{- end }}
{{- with .Values.service.ipFamilies }}
ipFamilies:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* What selects this release's pods; never changes. */}}
{{- define "kuberaft.selectorLabels" -}}
app.kubernetes.io/name: {{ include "kuberaft.name" . }}
app.kubernetes.io/instance: {{ quote .Release.Name }}
app.kubernetes.io/component: member
{{- end }}

{{/* Of the pods of jobs and tests; the NetworkPolicy lets them in by these. */}}
{{- define "kuberaft.jobLabels" -}}
app.kubernetes.io/name: {{ include "kuberaft.name" . }}
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "kuberaft.podSecurityWithoutVolumes" -}}
{{- omit (include "kuberaft.podSecurity" . | fromYaml) "fsGroup" "fsGroupChangePolicy" | toYaml }}
{{- end }}

{{- define "kuberaft.labels" -}}
app.kubernetes.io/name: {{ include "kuberaft.name" . }}
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- /* Selectors rely on these three, also those of the ServiceMonitors. No key may stand twice. */}}
{{- $common := omit (include "kuberaft.expandLabels" (list . .Values.commonLabels) | fromYaml) "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" }}
{{- if not (hasKey $common "app.kubernetes.io/version") }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
{{- end }}
{{- if not (hasKey $common "app.kubernetes.io/managed-by") }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}
{{- if not (hasKey $common "helm.sh/chart") }}
helm.sh/chart: {{ printf "%s-%s" (.Chart.Name | trunc 52 | trimAll "-_") .Chart.Version | replace "+" "_" }}
{{- end }}
{{- with $common }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* Renders the templates in the values of labels. Takes the context and the labels. */}}
{{- define "kuberaft.expandLabels" -}}
{{- $labels := dict }}
{{- range $name, $value := last . }}
{{- if contains "{{" (toString $value) }}
{{- $value = tpl $value (first $) }}
{{- end }}
{{- $_ := set $labels $name $value }}
{{- end }}
{{- toYaml $labels }}
{{- end }}

{{/*
The labels that the values add to a pod. Takes the context, the pod's `podLabels`, and the names of any more labels that the chart
sets on it. Selectors rely on the chart's labels, so `commonLabels` do not replace them.
*/}}
{{- define "kuberaft.addedPodLabels" -}}
{{- $root := first . }}
{{- $labels := include "kuberaft.expandLabels" (list $root $root.Values.commonLabels) | fromYaml }}
{{- range concat (include "kuberaft.selectorLabels" $root | fromYaml | keys) (slice . 2) }}
{{- $_ := unset $labels . }}
{{- end }}
{{- range $name, $value := include "kuberaft.expandLabels" (list $root (index . 1)) | fromYaml }}
{{- $_ := set $labels $name $value }}
{{- end }}
{{- with $labels }}{{ toYaml . }}{{ end }}
{{- end }}

{{/*
The number of replicas: the live one while the value is what it was when it was last changed here, so that an upgrade
does not undo `kubectl scale`; else the value.
*/}}
{{- define "kuberaft.replicas" -}}
{{- $before := include "kuberaft.live.count" . | fromJson }}
{{- if kindIs "invalid" .Values.replicaCount }}
{{- dig "replicas" 1 $before }}
{{- else if and $before (eq (toString $before.noted) (toString .Values.replicaCount)) }}
{{- /* Nothing replaces an orphaned pod that is drained, so the pods alone may give too low a count. */}}
{{- max $before.replicas (ternary .Values.replicaCount 0 (hasKey $before "isOrphaned")) }}
{{- else }}
{{- .Values.replicaCount }}
{{- end }}
{{- end }}

{{/* Variables of an object store; the argument has them in `env`. */}}
{{- define "kuberaft.objectStore.env" -}}
{{- range $name, $value := .env }}
- name: {{ $name }}
  value: {{ $value | quote }}
{{- end }}
{{- end }}

{{/* Refuses values that contradict each other or have no effect. Takes the context and the reason. */}}
{{- define "kuberaft.reject" -}}
{{- if not ((first .).Values.skipChecks).values }}
{{- fail (print (last .) ". To go on anyway, set skipChecks.values=true") }}
{{- end }}
{{- end }}

{{/* Refuses a mount of a volume that the pod lacks, which Kubernetes may notice only when it creates the pod. */}}
{{- define "kuberaft.checkMounts" -}}
{{- $names := list }}
{{- range .volumes }}
{{- $names = append $names .name }}
{{- end }}
{{- range .mounts }}
{{- if not (has .name $names) }}
{{- include "kuberaft.reject" (list $.root (printf "%s.extraVolumeMounts: the pod has no volume %s; add it to %s.extraVolumes" $.value .name $.value)) }}
{{- end }}
{{- end }}
{{- end }}

{{/* A quantity of Kubernetes, such as 1.5Gi, in bytes. */}}
{{- define "kuberaft.bytes" -}}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 "Ei" 1152921504606846976 }}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) }}
{{- mulf (toString . | trimSuffix $unit) (get $units $unit | required (printf "%v is no amount of memory" .)) | int64 }}
{{- end }}
