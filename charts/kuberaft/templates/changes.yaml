{{- /*
Renders nothing. Refuses an upgrade that would strand a member, or that Kubernetes would reject after Helm has changed other objects.
docs/changing-values.md has the steps that work. Each check takes `root`, and the `new` and the `live` StatefulSet.
*/}}

{{- define "kuberaft.refuse" }}
{{- fail (printf "%s. Nothing was changed. See docs/changing-values.md" .) }}
{{- end }}

{{/* Helm would delete the StatefulSet and form an empty cluster next to its volumes. */}}
{{- define "kuberaft.changes.name" }}
{{- $root := .root }}
{{- range (lookup "apps/v1" "StatefulSet" $root.Release.Namespace "").items }}
{{- $labels := default dict .metadata.labels }}
{{- /* A parent chart may be adding a second cluster, under another alias. */}}
{{- $hasAlias := and (regexMatch (printf "^%s-[0-9]+[.]" $root.Chart.Name) (get $labels "helm.sh/chart")) (lt (splitList "/charts/" $root.Template.BasePath | len) 3) }}
{{- $isOfRelease := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $root.Release.Name }}
{{- if and (eq (get $labels "app.kubernetes.io/component") "member") (or (include "kuberaft.owns" (list $root .)) (and $isOfRelease $hasAlias)) }}
{{- include "kuberaft.refuse" (printf "nameOverride and fullnameOverride cannot change: the volumes belong to the StatefulSet %s, and %s would start empty. To rename a cluster, restore its backup into a new release" .metadata.name $.new.metadata.name) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes two claims. Returns the first value in which they differ. A webhook or a default may have added to the live one. */}}
{{- define "kuberaft.changes.claim" }}
{{- $new := (first .).spec }}
{{- $live := (last .).spec }}
{{- if and $new.storageClassName (ne (toString $new.storageClassName) (toString $live.storageClassName)) }}storageClassName
{{- else if ne (toJson $new.accessModes) (toJson $live.accessModes) }}accessModes
{{- end }}
{{- end }}

{{- define "kuberaft.changes.volumes" }}
{{- $new := default list .new.spec.volumeClaimTemplates | first }}
{{- $live := default list .live.spec.volumeClaimTemplates | first }}
{{- $changed := "" }}
{{- if and $new $live }}
{{- $changed = include "kuberaft.changes.claim" (list $new $live) }}
{{- if ne (include "kuberaft.bytes" $new.spec.resources.requests.storage) (include "kuberaft.bytes" $live.spec.resources.requests.storage) }}
{{- $changed = "size" }}
{{- end }}
{{- range $key, $value := $new.metadata.annotations }}
{{- if ne $value (dig "metadata" "annotations" $key "" $live) }}
{{- $changed = "annotations" }}
{{- end }}
{{- end }}
{{- else if or $new $live }}
{{- $changed = "enabled" }}
{{- end }}
{{- with $changed }}
{{- include "kuberaft.refuse" (printf "persistence.%s differs from the StatefulSet's claim template, which is immutable. To change it, run `kubectl delete statefulset %s --cascade=orphan -n %s`, which keeps the pods, and repeat this upgrade with replicaCount=%v. Existing claims stay as they are, so expand or replace them yourself" . $.live.metadata.name $.root.Release.Namespace $.live.spec.replicas) }}
{{- end }}
{{- end }}

{{- define "kuberaft.changes.others" }}
{{- $root := .root }}
{{- range $component := list "backup" "archive" }}
{{- $values := get $root.Values $component | default dict }}
{{- if and $values.enabled (not ($values.objectStore).url) $values.persistence (not ($values.persistence).existingClaim) }}
{{- with $claim := include "kuberaft.claim.live" (dict "root" $root "name" (include (print "kuberaft." $component) $root)) | fromJson }}
{{- with include "kuberaft.changes.claim" (list (dict "spec" $values.persistence) $claim) }}
{{- include "kuberaft.refuse" (printf "%s.persistence.%s cannot change on the claim %s. Create another claim, and set %s.persistence.existingClaim" $component . $claim.metadata.name $component) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- $given := $root.Values.service }}
{{- with (lookup "v1" "Service" $root.Release.Namespace .new.metadata.name).spec }}
{{- if and $given.ipFamilies (ne (first $given.ipFamilies) (first .ipFamilies)) }}
{{- include "kuberaft.refuse" "the first of service.ipFamilies cannot change on a Service. Delete the release's Services, and repeat this upgrade" }}
{{- end }}
{{- if and (eq .type "LoadBalancer") (eq $given.type .type) $given.loadBalancerClass (ne $given.loadBalancerClass (toString .loadBalancerClass)) }}
{{- include "kuberaft.refuse" (printf "service.loadBalancerClass cannot change on a Service. Delete the Service %s, and repeat this upgrade" $.new.metadata.name) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes the namespace and the settings of two pods. Returns why they could not connect, as far as the chart can tell. */}}
{{- define "kuberaft.changes.mismatch" }}
{{- $why := "" }}
{{- $old := get .old.secrets "peer-tls" }}
{{- $new := get .new.secrets "peer-tls" }}
{{- if and $old $new (ne $old $new) }}
{{- /* A Secret that is missing may come with this upgrade. */}}
{{- $oldCas := lookup "v1" "Secret" .namespace $old | dig "data" "ca.crt" "" | b64dec | nospace }}
{{- $newCas := lookup "v1" "Secret" .namespace $new | dig "data" "ca.crt" "" | b64dec | nospace }}
{{- $mayTrust := not (and $oldCas $newCas) }}
{{- range regexFindAll "BEGINCERTIFICATE-+[^-]+" $newCas -1 }}
{{- $mayTrust = or $mayTrust (contains . $oldCas) }}
{{- end }}
{{- if not $mayTrust }}
{{- $why = printf "the peer Secrets %s and %s have no CA in common (add each CA to the other's ca.crt to avoid a stop)" $old $new }}
{{- end }}
{{- end }}
{{- range $value, $setting := .new.peering }}
{{- if ne $setting (get $.old.peering $value) }}
{{- $why = printf "%s changes from %s to %s" $value (get $.old.peering $value) $setting }}
{{- end }}
{{- end }}
{{- $why }}
{{- end }}

{{/* Takes a pod's settings. Returns what its clients must know, by what it is called in the values, as JSON. */}}
{{- define "kuberaft.changes.contract" }}
{{- $port := get .env "KUBERAFT_CLIENT_ADDR" | splitList ":" | last }}
{{- dict "ports.client" $port "tls.enabled" (hasKey .env "KUBERAFT_CLIENT_TLS_CERT") "auth.enabled" (get .env "KUBERAFT_AUTH_REQUIRED") | toJson }}
{{- end }}

{{/* Takes a size as the program reads it. Any other spelling counts as 0, and is left to the program. */}}
{{- define "kuberaft.changes.size" }}
{{- if regexMatch "^[0-9]+([KMG]iB)?$" . }}{{ include "kuberaft.bytes" (trimSuffix "B" .) }}{{ else }}0{{ end }}
{{- end }}

{{/* Templates with which no pod would start. */}}
{{- define "kuberaft.changes.pod" }}
{{- $values := .root.Values }}
{{- $new := .new.spec.template.spec }}
{{- $env := (include "kuberaft.podSettings" $new | fromJson).env }}
{{- $value := include "kuberaft.changes.size" (dig "KUBERAFT_VALUE_BYTES_MAX" "1536KiB" $env) | int64 }}
{{- $request := include "kuberaft.changes.size" (dig "KUBERAFT_REQUEST_BYTES_MAX" "2MiB" $env) | int64 }}
{{- if and $request (ge $value $request) (not $values.extraEnvFrom) }}
{{- include "kuberaft.refuse" "requestBytesMax must be larger than valueBytesMax, or no member starts" }}
{{- end }}
{{- $limit := (($values.resources).limits).memory }}
{{- $wanted := (($values.resources).requests).memory }}
{{- if and $limit $wanted (lt (include "kuberaft.bytes" $limit | int64) (include "kuberaft.bytes" $wanted | int64)) }}
{{- include "kuberaft.refuse" (printf "resources.limits.memory is below resources.requests.memory, which is %v" $wanted) }}
{{- end }}
{{- /* Another chart, or extraObjects, may create the account in this upgrade. */}}
{{- $mayCome := or $values.serviceAccount.create $values.extraObjects (contains "/charts/" .root.Template.BasePath) }}
{{- $isNew := ne (toString $new.serviceAccountName) (toString .live.spec.template.spec.serviceAccountName) }}
{{- if and $isNew (not $mayCome) (not (lookup "v1" "ServiceAccount" .root.Release.Namespace $new.serviceAccountName)) }}
{{- include "kuberaft.refuse" (printf "the ServiceAccount %s does not exist. Create it first" $new.serviceAccountName) }}
{{- end }}
{{- end }}

{{- define "kuberaft.changes.members" }}
{{- $root := .root }}
{{- $replicas := include "kuberaft.replicas" $root | int }}
{{- $new := include "kuberaft.podSettings" .new.spec.template.spec | fromJson }}
{{- $pods := include "kuberaft.live.pods" $root | fromJsonArray }}
{{- $mismatches := list }}
{{- /* Only those that serve count, so that an upgrade can undo a change that has cut off a pod. */}}
{{- range $pods }}
{{- if .serves }}
{{- $mismatches = append $mismatches (include "kuberaft.changes.mismatch" (dict "namespace" $root.Release.Namespace "old" . "new" $new)) }}
{{- $ordinal := int .ordinal }}
{{- $old := include "kuberaft.changes.contract" . | fromJson }}
{{- range $value, $setting := include "kuberaft.changes.contract" $new | fromJson }}
{{- if and (lt $ordinal (int ($root.Values.upgrade).partition)) (ne $setting (get $old $value)) }}
{{- include "kuberaft.refuse" (printf "%s cannot be tried on some members, because clients and Jobs need the same from all. Change it with upgrade.partition=0" $value) }}
{{- end }}
{{- end }}
{{- if and (lt $ordinal $replicas) (ge $ordinal (int $root.Values.maxMembers)) (lt $ordinal (get .env "KUBERAFT_KUBE_MAX_MEMBERS" | int)) }}
{{- include "kuberaft.refuse" (printf "maxMembers=%v would leave the member %s-%d out of rollouts. Scale down first" $root.Values.maxMembers $.new.metadata.name $ordinal) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and $mismatches (not (has "" $mismatches)) $replicas (gt (max $replicas (len $pods)) 1) }}
{{- $scale := printf "kubectl scale statefulset %s -n %s --replicas" .new.metadata.name $root.Release.Namespace }}
{{- $steps := printf "Stop the cluster with `%s=0`, wait until its pods are gone, repeat this upgrade, and run `%s=%v`. Then upgrade once more, so that a later rollback does not stop it again" $scale $scale (dig "spec" "replicas" $replicas .live) }}
{{- $steps = ternary $steps "Without persistence they cannot all stop, so install a new release" $root.Values.persistence.enabled }}
{{- include "kuberaft.refuse" (printf "%s, so new pods could not reach the running members. %s" (first $mismatches) $steps) }}
{{- end }}
{{- $isStaged := or ($root.Values.upgrade).partition ($root.Values.upgrade).minReadySeconds }}
{{- if and $isStaged $mismatches (eq (include "kuberaft.live.eventGroups" $root) `["events.k8s.io"]`) }}
{{- include "kuberaft.refuse" "members of chart 0.1.2 or earlier would ignore upgrade.partition and upgrade.minReadySeconds. Upgrade without them first" }}
{{- end }}
{{- end }}

{{- if .Release.IsUpgrade }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "kuberaft.fullname" .) }}
{{- $both := dict "root" . "live" $live "new" (include (print .Template.BasePath "/statefulset.yaml") . | fromYaml) }}
{{- if not $live }}
{{- include "kuberaft.changes.name" $both }}
{{- else if ne (get $live.spec.selector.matchLabels "app.kubernetes.io/name") (include "kuberaft.name" .) }}
{{- include "kuberaft.refuse" "nameOverride cannot change, because the StatefulSet selects its pods by it" }}
{{- else }}
{{- include "kuberaft.changes.volumes" $both }}
{{- include "kuberaft.changes.pod" $both }}
{{- end }}
{{- include "kuberaft.changes.others" $both }}
{{- if dig "spec" "replicas" 1 $live }}
{{- include "kuberaft.changes.members" $both }}
{{- end }}
{{- end }}
