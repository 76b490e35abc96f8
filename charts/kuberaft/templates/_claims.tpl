{{/*
The sizes of the claims for backups and the archive. Unless noted, a template takes the `root` context, and the claim's `name`,
`component` and `persistence` values.
*/}}

{{/* The list of the namespace's claims, as JSON. Only without access to the cluster is that `{}`. Takes the context. */}}
{{- define "kuberaft.claim.all" -}}
{{- lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" | toJson }}
{{- end }}

{{- define "kuberaft.claim.live" -}}
{{- lookup "v1" "PersistentVolumeClaim" .root.Release.Namespace .name | toJson }}
{{- end }}

{{/* No claim can shrink, and many cannot grow, so only a larger size in the values changes an existing one. */}}
{{- define "kuberaft.claim.size" -}}
{{- $given := (.persistence).size }}
{{- $live := include "kuberaft.claim.live" . | fromJson | dig "spec" "resources" "requests" "storage" "" }}
{{- if and $given $live }}
{{- ternary $given $live (gt (include "kuberaft.bytes" $given | int64) (include "kuberaft.bytes" $live | int64)) }}
{{- else if or $given $live }}
{{- or $given $live }}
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
