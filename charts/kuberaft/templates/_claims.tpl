{{/*
The claims for backups and the archive, and their sizes. Unless noted, a template takes the `root` context, and the claim's `name`,
`component` and `persistence` values.
*/}}

{{/* The list of the namespace's claims, as JSON. Only without access to the cluster is that `{}`. Takes the context. */}}
{{- define "kuberaft.claim.all" -}}
{{- lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" | toJson }}
{{- end }}

{{- define "kuberaft.claim.live" -}}
{{- lookup "v1" "PersistentVolumeClaim" .root.Release.Namespace .name | toJson }}
{{- end }}

{{/* "true" if the values put a component's files on the chart's own claim. Takes the context and the component. */}}
{{- define "kuberaft.claim.isUsed" -}}
{{- $values := get (first .).Values (last .) | default dict }}
{{- $isEnabled := or $values.enabled (include "kuberaft.claim.isImplied" (dict "root" (first .) "component" (last .))) }}
{{- if and $isEnabled (not ($values.objectStore).url) (not ($values.persistence).existingClaim) }}true{{ end }}
{{- end }}

{{/* "true" for the claim of an implied archive, which is like a member's unless the values say otherwise. */}}
{{- define "kuberaft.claim.isImplied" -}}
{{- if eq .component "archive" }}{{ include "kuberaft.archive.isImplied" .root }}{{ end }}
{{- end }}

{{/*
The claims in this revision, as JSON: for each component, the class that its manifest states, or "". Takes the context.

Helm cannot roll back to a revision with an object that still exists, from a revision without it. So a claim stays in the release
when it falls out of use, until somebody deletes it. Its manifest must go on stating the class, or go on leaving it out, because
Helm would try to remove the immutable field on the way there or back.
*/}}
{{- define "kuberaft.claims" -}}
{{- $key := print "kuberaft: the claims of " .Template.BasePath }}
{{- if not (hasKey .Release $key) }}
{{- $claims := dict }}
{{- $before := include "kuberaft.live.annotation" (list . "claims") | default "{}" | fromJson }}
{{- range $component := list "backup" "archive" }}
{{- $claim := dict "root" $ "name" (include (print "kuberaft." $component) $) "component" $component }}
{{- $given := ((get $.Values $component | default dict).persistence).storageClassName | default "" }}
{{- $isUsed := include "kuberaft.claim.isUsed" (list $ $component) }}
{{- if or $isUsed (hasKey $before $component) (include "kuberaft.claim.mayBeUnrecorded" $claim) }}
{{- $live := include "kuberaft.claim.live" $claim | fromJson }}
{{- $class := dig "spec" "storageClassName" "" $live }}
{{- $wasStated := eq (get $before $component) $class }}
{{- if $isUsed }}
{{- if and (include "kuberaft.claim.isImplied" $claim) (or (not $live) (eq $class $.Values.persistence.storageClassName)) }}
{{- $given = default $.Values.persistence.storageClassName $given }}
{{- end }}
{{- $_ := set $claims $component (default (ternary $class "" $wasStated) $given) }}
{{- else if include "kuberaft.claim.stays" (list $ $live) }}
{{- if not (hasKey $before $component) }}
{{- /* A default class belongs to no field manager. */}}
{{- $wasStated = eq $given $class }}
{{- range $live.metadata.managedFields }}
{{- $wasStated = or $wasStated (and (contains "helm" .manager) (hasKey (dig "fieldsV1" "f:spec" dict .) "f:storageClassName")) }}
{{- end }}
{{- end }}
{{- $_ := set $claims $component (ternary $class "" $wasStated) }}
{{- end }}
{{- end }}
{{- end }}
{{- $_ := set .Release $key (toJson $claims) }}
{{- end }}
{{- get .Release $key }}
{{- end }}

{{/* "true" if the last revision may have the claim although no annotation says so. That is lost when the StatefulSet is recreated. */}}
{{- define "kuberaft.claim.mayBeUnrecorded" -}}
{{- $live := include "kuberaft.live.statefulSet" .root | fromJson }}
{{- if and (not $live) .root.Release.IsUpgrade .root.Values.persistence.enabled }}true{{ end }}
{{- end }}

{{/* "true" if a claim that is out of use stays in the release. Takes the context and the live claim. */}}
{{- define "kuberaft.claim.stays" -}}
{{- $live := last . }}
{{- if and (include "kuberaft.owns" .) (not $live.metadata.deletionTimestamp) }}
{{- $annotations := $live.metadata.annotations }}
{{- $isKept := eq (get $annotations "helm.sh/resource-policy") "keep" }}
{{- /* One that cannot be bound would make every `helm upgrade --wait` time out, by default after these five minutes. */}}
{{- $age := sub (now | unixEpoch) (toDate "2006-01-02T15:04:05Z07:00" $live.metadata.creationTimestamp | unixEpoch) }}
{{- $isStuck := and (ne (dig "status" "phase" "" $live) "Bound") (ge $age 300) }}
{{- if and $isKept (not $isStuck) }}true{{ end }}
{{- end }}
{{- end }}

{{/* No claim can shrink, and many cannot grow, so only a larger size in the values changes an existing one. */}}
{{- define "kuberaft.claim.size" -}}
{{- $given := (.persistence).size }}
{{- $live := include "kuberaft.claim.live" . | fromJson | dig "spec" "resources" "requests" "storage" "" }}
{{- if and $given $live }}
{{- ternary $given $live (gt (include "kuberaft.bytes" $given | int64) (include "kuberaft.bytes" $live | int64)) }}
{{- else if or $given $live }}
{{- or $given $live }}
{{- else if include "kuberaft.claim.isImplied" . }}
{{- .root.Values.persistence.size }}
{{- else if include "kuberaft.claim.all" .root | fromJson }}
{{- /* A long retention must not order terabytes unasked. */}}
{{- include "kuberaft.claim.neededGi" . | max 10 | min 100 }}Gi
{{- else }}
{{- /* An upgrade by Argo CD looks like an install, so this size can never change. */}}
{{- print "10Gi" }}
{{- end }}
{{- end }}

{{/* What the retention needs at the full quota, with a tenth more for the file system. */}}
{{- define "kuberaft.claim.neededGi" -}}
{{- $copies := add1 .root.Values.backup.keep }}
{{- if eq .component "archive" }}
{{- $archive := .root.Values.archive }}
{{- $period := include "kuberaft.seconds" (default "1w" $archive.keepFor) }}
{{- $bases := include "kuberaft.seconds" (default "1d" $archive.baseInterval) | divf $period | ceil | add 2 }}
{{- /* The log after a base grows to that base's size at most. */}}
{{- $copies = mul 2 $bases }}
{{- end }}
{{- divf (mulf (include "kuberaft.quotaBytes" .root) $copies 1.1) 1073741824 | ceil | int64 }}
{{- end }}

{{/* The members' quota: the given one, or the default that they derive by the formula of docs/sizing.md. Takes the context. */}}
{{- define "kuberaft.quotaBytes" -}}
{{- $gib := 1073741824 }}
{{- $most := mul 8 $gib }}
{{- $given := include "kuberaft.sizeSetting" (list . "KUBERAFT_QUOTA_BYTES") | int64 }}
{{- $limit := ((.Values.resources).limits).memory }}
{{- if or $given (not $limit) (not .Values.persistence.enabled) }}
{{- default $most $given }}
{{- else }}
{{- $quarter := div (include "kuberaft.bytes" $limit) 4 | min $most }}
{{- $memory := include "kuberaft.sizeSetting" (list . "KUBERAFT_MEMORY_QUOTA_BYTES") | int64 | default $quarter }}
{{- $rest := sub (include "kuberaft.bytes" .Values.persistence.size) (add $gib (mul 8 $memory)) }}
{{- $fitting := divf $rest 2.5 | add $memory | min $most }}
{{- sub $fitting (mod $fitting (div $gib 4)) | max $quarter $memory }}
{{- end }}
{{- end }}

{{/* Like kuberaft.setting, for a size such as 4GiB, in bytes. Empty if it is written in another way. */}}
{{- define "kuberaft.sizeSetting" -}}
{{- with include "kuberaft.setting" . | nospace | upper | trimSuffix "B" | regexFind "^[0-9.]+([KMGT]I?)?$" }}
{{- include "kuberaft.bytes" (regexReplaceAll "K$" . "k" | replace "I" "i") }}
{{- end }}
{{- end }}

{{/* Takes a period such as 1d12h. */}}
{{- define "kuberaft.seconds" -}}
{{- $units := dict "w" 604800 "d" 86400 "h" 3600 "m" 60 "s" 1 }}
{{- $seconds := 0 }}
{{- range regexFindAll "[0-9.]+[a-z]" . -1 }}
{{- $seconds = mulf (regexFind "[0-9.]+" .) (get $units (trunc -1 .)) | add $seconds }}
{{- end }}
{{- $seconds }}
{{- end }}
