{{- /*
Renders nothing. Kubernetes merges some lists by a key. If two elements have the same key, Helm 3 may silently drop one,
and Helm 4 fails half way through. So the chart refuses such values before anything is applied.
*/}}
{{- define "kuberaft.unique" }}
{{- $seen := dict }}
{{- range .list }}
{{- $key := toString (get . $.key) }}
{{- if hasKey $seen $key }}
{{- include "kuberaft.reject" (list $.root (printf "two %s have the %s %s; the chart may use it itself" $.what $.key $key)) }}
{{- end }}
{{- $_ := set $seen $key true }}
{{- end }}
{{- end }}

{{- $pods := list (include (print .Template.BasePath "/statefulset.yaml") . | fromYaml).spec.template.spec }}
{{- range include (print .Template.BasePath "/backup.yaml") . | splitList "\n---\n" }}
{{- with ((fromYaml .).spec).jobTemplate }}
{{- $pods = append $pods .spec.template.spec }}
{{- end }}
{{- end }}
{{- range include (print .Template.BasePath "/archive.yaml") . | splitList "\n---\n" }}
{{- with ((fromYaml .).spec).template }}
{{- $pods = append $pods .spec }}
{{- end }}
{{- end }}
{{- range $pods }}
{{- $containers := concat .containers (default list .initContainers) }}
{{- include "kuberaft.unique" (dict "root" $ "what" "containers" "key" "name" "list" $containers) }}
{{- include "kuberaft.unique" (dict "root" $ "what" "volumes" "key" "name" "list" .volumes) }}
{{- range $containers }}
{{- include "kuberaft.unique" (dict "root" $ "what" "variables" "key" "name" "list" .env) }}
{{- include "kuberaft.unique" (dict "root" $ "what" "ports" "key" "containerPort" "list" .ports) }}
{{- include "kuberaft.unique" (dict "root" $ "what" "mounts" "key" "mountPath" "list" .volumeMounts) }}
{{- if has (include "kuberaft.encryption.flag" $) (compact (default list .args)) }}
{{- range .env }}
{{- if hasSuffix "_ENCRYPTION_KEY_FILE" .name }}
{{- include "kuberaft.reject" (list $ (printf "%s has no effect with backupEncryption.secretName: remove one of them" .name)) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- /* The StatefulSet controller adds this volume to each pod. */}}
{{- $data := list (dict "name" "data") }}
{{- include "kuberaft.unique" (dict "root" $ "what" "volumes" "key" "name" "list" (concat (default list .Values.extraVolumes) (default list .Values.restore.extraVolumes) $data)) }}
{{- include "kuberaft.checkMounts" (dict "root" $ "value" "restore" "mounts" .Values.restore.extraVolumeMounts "volumes" (concat (default list (first $pods).volumes) $data)) }}
