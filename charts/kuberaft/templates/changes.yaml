{{- /*
Renders nothing. Refuses an upgrade that is certain to strand a member, or that Kubernetes would reject after Helm has changed other
objects. What is only likely to fail gets a warning in the notes at most. docs/changing-values.md has the steps that work.

Each check takes `root`, and the `new` and the `live` StatefulSet. It returns its reason, or nothing. The value `skipChecks` has a key
for each one, and a check that is skipped reads nothing from the cluster.
*/}}

{{/* The image is checked too, because commonLabels can hide the chart's version, and a release can pin an older image. */}}
{{- define "kuberaft.changes.version" }}
{{- $found := include "kuberaft.live.chartVersion" .root | regexFind `^0\.1\.[0-3]$` }}
{{- range include "kuberaft.changes.servingPods" . | fromJsonArray }}
{{- $found = or $found (regexFind `:v?0\.1\.[0-3](@|$)` .image | trimAll ":v@") }}
{{- end }}
{{- with $found }}
{{- printf "this release runs kuberaft %s, and an upgrade to %s starts from 0.1.4. Upgrade the chart and the image to 0.1.4 first, and wait for the rollout" . $.root.Chart.Version }}
{{- end }}
{{- end }}

{{/* Without a source of data, Helm would delete the StatefulSet and form an empty cluster next to its volumes. */}}
{{- define "kuberaft.changes.names" }}
{{- $root := .root }}
{{- if .live }}
{{- if ne (get .live.spec.selector.matchLabels "app.kubernetes.io/name") (include "kuberaft.name" $root) }}
{{- print "nameOverride cannot change, because the StatefulSet selects its pods by it" }}
{{- end }}
{{- else if not (or $root.Values.restore.url $root.Values.restore.claim ($root.Values.follow).endpoints) }}
{{- $why := "" }}
{{- range (lookup "apps/v1" "StatefulSet" $root.Release.Namespace "").items }}
{{- $labels := default dict .metadata.labels }}
{{- /* A parent chart may be adding a second cluster, under another alias. */}}
{{- $hasAlias := and (regexMatch (printf "^%s-[0-9]+[.]" $root.Chart.Name) (get $labels "helm.sh/chart")) (lt (splitList "/charts/" $root.Template.BasePath | len) 3) }}
{{- $isOfRelease := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $root.Release.Name }}
{{- /* Helm renders deeper charts first, so one that still has this StatefulSet has recorded its name; see siblings.yaml. */}}
{{- $isOfSibling := hasKey $root.Release (print "kuberaft: the name " .metadata.name) }}
{{- if and (eq (get $labels "app.kubernetes.io/component") "member") (not $isOfSibling) (or (include "kuberaft.owns" (list $root .)) (and $isOfRelease $hasAlias)) }}
{{- $why = printf "nameOverride and fullnameOverride cannot change: the volumes belong to the StatefulSet %s, and %s would start empty. To rename a cluster, restore its backup into a new release" .metadata.name $.new.metadata.name }}
{{- end }}
{{- end }}
{{- $why }}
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
{{- $live := default list (.live.spec).volumeClaimTemplates | first }}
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
{{- else if and .live (or $new $live) }}
{{- $changed = "enabled" }}
{{- end }}
{{- with $changed }}
{{- printf "persistence.%s differs from the StatefulSet's claim template, which is immutable. To change it, run `kubectl delete statefulset %s --cascade=orphan -n %s`, which keeps the pods, and repeat this upgrade with replicaCount=%v. Existing claims stay as they are, so expand or replace them yourself" . $.live.metadata.name $.root.Release.Namespace $.live.spec.replicas }}
{{- end }}
{{- end }}

{{- define "kuberaft.changes.claims" }}
{{- $root := .root }}
{{- $why := "" }}
{{- range $component := list "backup" "archive" }}
{{- if include "kuberaft.claim.isUsed" (list $root $component) }}
{{- with $claim := include "kuberaft.claim.live" (dict "root" $root "name" (include (print "kuberaft." $component) $root)) | fromJson }}
{{- $given := (get $root.Values $component).persistence | default dict }}
{{- /* Kubernetes lets a claim without a class get one. */}}
{{- $given = ternary $given (omit $given "storageClassName") (hasKey $claim.spec "storageClassName") }}
{{- with include "kuberaft.changes.claim" (list (dict "spec" $given) $claim) }}
{{- $why = printf "%s.persistence.%s cannot change on the claim %s. Create another claim, and set %s.persistence.existingClaim" $component . $claim.metadata.name $component }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- $why }}
{{- end }}

{{- define "kuberaft.changes.services" }}
{{- $given := .root.Values.service }}
{{- with and (or $given.ipFamilies $given.loadBalancerClass) (lookup "v1" "Service" .root.Release.Namespace .new.metadata.name).spec }}
{{- if and $given.ipFamilies (ne (first $given.ipFamilies) (first .ipFamilies)) }}
{{- print "the first of service.ipFamilies cannot change on a Service. Delete the release's Services, and repeat this upgrade" }}
{{- else if and (eq .type "LoadBalancer") (eq $given.type .type) $given.loadBalancerClass (ne $given.loadBalancerClass (toString .loadBalancerClass)) }}
{{- printf "service.loadBalancerClass cannot change on a Service. Delete the Service %s, and repeat this upgrade" $.new.metadata.name }}
{{- end }}
{{- end }}
{{- end }}

{{/*
Takes certificates as PEM. Returns a part of each one's public key, as a JSON list, which is empty unless it finds them all.
A template cannot parse a certificate, so this takes the 32 bytes after the identifier of an EC, RSA or Ed25519 key.
*/}}
{{- define "kuberaft.changes.publicKeys" }}
{{- $keys := list }}
{{- range regexFindAll "CERTIFICATE-+[^-]+-+END" (nospace .) -1 }}
{{- $der := regexReplaceAll "^CERTIFICATE-+|-+END$" . "" | b64dec | printf "%x" }}
{{- $keys = append $keys (regexFind "(06072a8648ce3d0201|06092a864886f70d010101|06032b6570032100).{64}" $der) }}
{{- end }}
{{- ternary list $keys (has "" $keys) | toJson }}
{{- end }}

{{/*
"true" if the members with the `old` Secret cannot trust the certificate in the `new` one: its ca.crt has none of their CAs' keys.
The keys count, and not the certificates, because a CA that is renewed with its key verifies what it did before.
*/}}
{{- define "kuberaft.changes.distrust" }}
{{- /* A Secret that is missing may come with this upgrade. */}}
{{- $old := lookup "v1" "Secret" .namespace .old | dig "data" dict }}
{{- $new := lookup "v1" "Secret" .namespace .new | dig "data" dict }}
{{- $oldKeys := include "kuberaft.changes.publicKeys" (get $old "ca.crt" | b64dec) | fromJsonArray }}
{{- $newKeys := include "kuberaft.changes.publicKeys" (get $new "ca.crt" | b64dec) | fromJsonArray }}
{{- /* With an intermediate, the certificate may lead to both CAs. */}}
{{- $hasChain := rest (regexFindAll "-BEGIN[A-Z ]* CERTIFICATE-" (get $new "tls.crt" | b64dec) -1) }}
{{- $mayTrust := or $hasChain (not $oldKeys) (not $newKeys) }}
{{- range $newKeys }}
{{- $mayTrust = or $mayTrust (has . $oldKeys) }}
{{- end }}
{{- if not $mayTrust }}true{{ end }}
{{- end }}

{{/* Takes `root` and the settings of two pods. Returns why they could not connect, as far as the chart can tell. */}}
{{- define "kuberaft.changes.mismatch" }}
{{- $why := "" }}
{{- $old := get .old.secrets "peer-tls" }}
{{- $new := get .new.secrets "peer-tls" }}
{{- $cas := list (get .old.env "KUBERAFT_PEER_TLS_CA") (get .new.env "KUBERAFT_PEER_TLS_CA") }}
{{- $readsSecrets := empty (without $cas "/etc/kuberaft/tls/peer/ca.crt") }}
{{- /* A parent chart, or extraObjects, may change a Secret in this upgrade. */}}
{{- $mayChange := or .root.Values.extraObjects (include "kuberaft.isDependency" .root) }}
{{- if and $old $new (ne $old $new) $readsSecrets (not $mayChange) }}
{{- if include "kuberaft.changes.distrust" (dict "namespace" .root.Release.Namespace "old" $old "new" $new) }}
{{- $why = printf "the peer Secrets %s and %s have no CA in common (add each CA to the other's ca.crt to avoid a stop)" $old $new }}
{{- end }}
{{- end }}
{{- range $value, $setting := .new.peering }}
{{- $before := get $.old.peering $value }}
{{- if and $setting $before (ne $setting $before) }}
{{- $why = printf "%s changes from %s to %s" $value $before $setting }}
{{- end }}
{{- end }}
{{- $why }}
{{- end }}

{{/* Takes a pod's settings. Returns what its clients must know, by what it is called in the values, as JSON. */}}
{{- define "kuberaft.changes.contract" }}
{{- $port := get .env "KUBERAFT_CLIENT_ADDR" | splitList ":" | last }}
{{- $needsTls := or (hasKey .env "KUBERAFT_CLIENT_TLS_CERT") (hasKey .env "KUBERAFT_CLIENT_TLS_REQUIRE") }}
{{- dict "ports.client" $port "tls.enabled" $needsTls "auth.enabled" (include "kuberaft.changes.isOpen" .) | toJson }}
{{- end }}

{{/* Takes a pod's settings. "true" if it serves without authentication. Before chart 0.2, that was the default. */}}
{{- define "kuberaft.changes.isOpen" }}
{{- if eq (dig "KUBERAFT_AUTH_REQUIRED" (hasKey .env "KUBERAFT_KUBE_CREDENTIALS" | toString) .env) "false" }}true{{ end }}
{{- end }}

{{/*
An open release must be left open or closed by choice. Values with users may go with `kuberaft auth enable`, which no template can
see. The first new member makes the same check on the real state, so skipping this one is safe.
*/}}
{{- define "kuberaft.changes.access" }}
{{- $auth := default dict .root.Values.auth }}
{{- $old := include "kuberaft.live.template" .root | fromJson }}
{{- $new := include "kuberaft.podSettings" .new.spec.template.spec | fromJson }}
{{- $mayBeClosed := and (or $auth.users $auth.serviceAccounts) (not (hasKey $old.env "KUBERAFT_AUTH_REQUIRED")) }}
{{- $hasChosen := or (kindIs "bool" $auth.enabled) (hasKey $new.env "KUBERAFT_AUTH_REQUIRED") }}
{{- if and .live (include "kuberaft.changes.isOpen" $old) (not $mayBeClosed) (not $hasChosen) }}
{{- print "this release does not require authentication, and the chart's default does. Set auth.enabled=false to leave it open while you give its clients their Secrets, or auth.enabled=true to refuse clients without credentials now (docs/access.md#closing-an-open-release)" }}
{{- end }}
{{- end }}

{{/* Takes a size as the program reads it. Any other spelling counts as 0, and is left to the program. */}}
{{- define "kuberaft.changes.size" }}
{{- if regexMatch "^[0-9]+([KMG]iB)?$" . }}{{ include "kuberaft.bytes" (trimSuffix "B" .) }}{{ else }}0{{ end }}
{{- end }}

{{/* Templates with which no pod would start. */}}
{{- define "kuberaft.changes.limits" }}
{{- $values := .root.Values }}
{{- $new := include "kuberaft.podSettings" .new.spec.template.spec | fromJson }}
{{- $value := include "kuberaft.changes.size" (dig "KUBERAFT_VALUE_BYTES_MAX" "1536KiB" $new.env) | int64 }}
{{- $request := include "kuberaft.changes.size" (dig "KUBERAFT_REQUEST_BYTES_MAX" "2MiB" $new.env) | int64 }}
{{- $limit := (($values.resources).limits).memory }}
{{- $wanted := (($values.resources).requests).memory }}
{{- if not .live }}
{{- else if and $request (ge $value $request) (not $new.hasHiddenSettings) }}
{{- print "requestBytesMax must be larger than valueBytesMax, or no member starts" }}
{{- else if and $limit $wanted (lt (include "kuberaft.bytes" $limit | int64) (include "kuberaft.bytes" $wanted | int64)) }}
{{- printf "resources.limits.memory is below resources.requests.memory, which is %v" $wanted }}
{{- end }}
{{- end }}

{{/* The pods that serve, as a JSON list. Only they count, so that an upgrade can undo a change that has cut off a pod. */}}
{{- define "kuberaft.changes.servingPods" }}
{{- $serving := list }}
{{- if dig "spec" "replicas" 1 .live }}
{{- range include "kuberaft.live.pods" .root | fromJsonArray }}
{{- if .serves }}
{{- $serving = append $serving . }}
{{- end }}
{{- end }}
{{- end }}
{{- toJson $serving }}
{{- end }}

{{- define "kuberaft.changes.partition" }}
{{- $why := "" }}
{{- $new := include "kuberaft.podSettings" .new.spec.template.spec | fromJson }}
{{- range include "kuberaft.changes.servingPods" . | fromJsonArray }}
{{- if lt (int .ordinal) (int ($.root.Values.upgrade).partition) }}
{{- $old := include "kuberaft.changes.contract" . | fromJson }}
{{- range $value, $setting := include "kuberaft.changes.contract" $new | fromJson }}
{{- if ne $setting (get $old $value) }}
{{- $why = printf "%s cannot be tried on some members, because clients and Jobs need the same from all. Change it with upgrade.partition=0" $value }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- $why }}
{{- end }}

{{- define "kuberaft.changes.maxMembers" }}
{{- $why := "" }}
{{- $most := int .root.Values.maxMembers }}
{{- $replicas := include "kuberaft.replicas" .root | int }}
{{- range include "kuberaft.changes.servingPods" . | fromJsonArray }}
{{- $ordinal := int .ordinal }}
{{- if and (lt $ordinal $replicas) (ge $ordinal $most) (lt $ordinal (get .env "KUBERAFT_KUBE_MAX_MEMBERS" | int)) }}
{{- $why = printf "maxMembers=%d would leave the member %s-%d out of rollouts. Scale down first" $most $.new.metadata.name $ordinal }}
{{- end }}
{{- end }}
{{- $why }}
{{- end }}

{{- define "kuberaft.changes.peers" }}
{{- $root := .root }}
{{- $replicas := include "kuberaft.replicas" $root | int }}
{{- $new := include "kuberaft.podSettings" .new.spec.template.spec | fromJson }}
{{- $mismatches := list }}
{{- range include "kuberaft.changes.servingPods" . | fromJsonArray }}
{{- $mismatches = append $mismatches (include "kuberaft.changes.mismatch" (dict "root" $root "old" . "new" $new)) }}
{{- end }}
{{- $pods := include "kuberaft.live.pods" $root | fromJsonArray }}
{{- if and $mismatches (not (has "" $mismatches)) $replicas (gt (max $replicas (len $pods)) 1) }}
{{- $scale := printf "kubectl scale statefulset %s -n %s --replicas" .new.metadata.name $root.Release.Namespace }}
{{- $steps := printf "Stop the cluster with `%s=0`, wait until its pods are gone, repeat this upgrade, and run `%s=%v`. Then upgrade once more, so that a later rollback does not stop it again" $scale $scale (dig "spec" "replicas" $replicas .live) }}
{{- $steps = ternary $steps "Without persistence they cannot all stop, so install a new release" $root.Values.persistence.enabled }}
{{- printf "%s, so new pods could not reach the running members. %s" (first $mismatches) $steps }}
{{- end }}
{{- end }}

{{- if .Release.IsUpgrade }}
{{- $live := include "kuberaft.live.statefulSet" . | fromJson }}
{{- $both := dict "root" . "live" $live "new" (include (print .Template.BasePath "/statefulset.yaml") . | fromYaml) }}
{{- range $check := list "version" "names" "volumes" "limits" "claims" "services" "partition" "maxMembers" "peers" "access" }}
{{- if not (get (default dict $.Values.skipChecks) $check) }}
{{- with include (print "kuberaft.changes." $check) $both }}
{{- fail (printf "%s. Nothing was changed. See docs/changing-values.md, or set skipChecks.%s=true to upgrade anyway" . $check) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
