{{- include "kuberaft.restore.check" . }}
{{- if and .Values.strictSpread (or .Values.topologySpreadConstraints (.Values.affinity).podAntiAffinity) }}
{{- include "kuberaft.reject" (list $ "strictSpread has no effect with topologySpreadConstraints or affinity.podAntiAffinity, which replace the chart's rules: remove one of them") }}
{{- end }}
{{- include "kuberaft.follow.check" . }}
{{- $sourceSecrets := include "kuberaft.follow.secrets" . | trim }}
{{- $restoresWithKey := and .Values.restore.url (.Values.backupEncryption).secretName -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "kuberaft.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "kuberaft.labels" . | nindent 4 }}
    app.kubernetes.io/component: member
  {{- /* Removing `replicas` from a release resets it to 1, so one that has stated it goes on stating the live count. */}}
  {{- $before := include "kuberaft.live.count" . | fromJson }}
  {{- $isNull := kindIs "invalid" .Values.replicaCount }}
  {{- $given := or (not $isNull) $before.noted $before.isOrphaned }}
  {{- $cronJobs := include "kuberaft.backup.watchedCronJobs" . | fromJsonArray }}
  {{- $ofRevision := include "kuberaft.revisionAnnotations" . }}
  {{- if or $given $cronJobs $ofRevision (.Values.upgrade).partition .Values.leaderZone .Values.readNodeZones .Values.statefulSetAnnotations }}
  annotations:
    {{- with .Values.leaderZone }}
    kuberaft.io/leader-zone: {{ . | quote }}
    {{- end }}
    {{- with (.Values.upgrade).partition }}
    kuberaft.io/partition: {{ int64 . | quote }}
    {{- end }}
    {{- with $cronJobs }}
    kuberaft.io/cron-jobs: {{ join "," . | quote }}
    {{- end }}
    {{- if .Values.readNodeZones }}
    kuberaft.io/read-nodes: "true"
    {{- end }}
    {{- if $given }}
    kuberaft.io/chart-replica-count: {{ ternary "none" .Values.replicaCount $isNull | quote }}
    {{- end }}
    {{- with $ofRevision }}
    {{- . | nindent 4 }}
    {{- end }}
    {{- with .Values.statefulSetAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- end }}
spec:
  {{- if $given }}
  replicas: {{ include "kuberaft.replicas" . }}
  {{- end }}
  serviceName: {{ include "kuberaft.headless" . }}
  podManagementPolicy: Parallel
  {{- with (.Values.upgrade).minReadySeconds }}
  minReadySeconds: {{ int64 . }}
  {{- end }}
  updateStrategy:
    type: OnDelete
  {{- if .Values.persistence.enabled }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: {{ .Values.persistentVolumeClaimRetentionPolicy.whenDeleted }}
    whenScaled: {{ .Values.persistentVolumeClaimRetentionPolicy.whenScaled }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "kuberaft.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kuberaft.selectorLabels" . | nindent 8 }}
        {{- with include "kuberaft.addedPodLabels" (list . .Values.podLabels) }}
        {{- . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- with include "kuberaft.pullSecrets" . | fromYamlArray }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      serviceAccountName: {{ include "kuberaft.serviceAccountName" . }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext:
        {{- include "kuberaft.podSecurity" . | nindent 8 }}
      {{- if or .Values.restore.url .Values.initContainers }}
      initContainers:
      {{- end }}
      {{- with .Values.initContainers }}
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.restore.url }}
        # Only before the first pod forms the cluster.
        - name: restore
          image: {{ include "kuberaft.image" $ }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          args: [snapshot, restore, {{ . | quote }}, --if-new, --data-dir=/var/lib/kuberaft/data, --name=$(POD){{ range concat (include "kuberaft.restore.point" $ | fromJsonArray) (list (include "kuberaft.encryption.flag" $)) | compact }}, {{ quote . }}{{ end }}]
          env:
            - name: POD
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: KUBERAFT_KUBE_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: KUBERAFT_KUBE_STATEFULSET
              value: {{ include "kuberaft.fullname" $ }}
            - name: KUBERAFT_KUBE_LATCH
              value: {{ include "kuberaft.latch" $ }}
            {{- with include "kuberaft.objectStore.env" $.Values.restore | trim }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- with $.Values.restore.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with $.Values.restore.secretName }}
          envFrom:
            - secretRef:
                name: {{ . }}
          {{- end }}
          resources:
            {{- toYaml $.Values.resources | nindent 12 }}
          securityContext:
            {{- toYaml $.Values.securityContext | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/kuberaft
            {{- with include "kuberaft.encryption.mounts" $ | trim }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- with $.Values.restore.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- end }}
      containers:
        - name: kuberaft
          image: {{ include "kuberaft.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [serve]
          # A first process loses SIGTERM while it is being loaded. This takes as long as that, unlike a sleep of whole seconds.
          lifecycle:
            preStop:
              exec:
                command: [/usr/local/bin/kuberaft, --version]
          # Shows in the pod's status why a member exited, for example after a rollback that came too late.
          terminationMessagePolicy: FallbackToLogsOnError
          env:
            {{- include "kuberaft.memberEnv" . | nindent 12 }}
          {{- with .Values.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - name: client
              containerPort: {{ .Values.ports.client }}
            - name: peer
              containerPort: {{ .Values.ports.peer }}
            - name: ops
              containerPort: {{ .Values.ports.ops }}
            - name: etcd
              containerPort: {{ .Values.ports.etcd }}
          # The process answers; never: the cluster has a quorum.
          startupProbe:
            httpGet: { path: /livez, port: ops }
            {{- toYaml .Values.probes.startup | nindent 12 }}
          livenessProbe:
            httpGet: { path: /livez, port: ops }
            {{- toYaml .Values.probes.liveness | nindent 12 }}
          # A leader is known and what is committed is applied; an election is too short to be seen.
          readinessProbe:
            httpGet: { path: /readyz, port: ops }
            {{- toYaml .Values.probes.readiness | nindent 12 }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/kuberaft
            {{- if include "kuberaft.tls.peer" . }}
            - name: peer-tls
              mountPath: /etc/kuberaft/tls/peer
              readOnly: true
            {{- end }}
            {{- if include "kuberaft.tls.isMounted" . }}
            - name: client-tls
              mountPath: /etc/kuberaft/tls/client
              readOnly: true
            {{- end }}
            {{- if $sourceSecrets }}
            - name: follow
              mountPath: /etc/kuberaft/follow
              readOnly: true
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if .Values.strictSpread }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "kuberaft.selectorLabels" . | nindent 18 }}
        {{- else if not .Values.affinity }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "kuberaft.selectorLabels" . | nindent 20 }}
        {{- end }}
      topologySpreadConstraints:
        {{- if .Values.topologySpreadConstraints }}
        {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
        {{- else }}
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: {{ if and $.Values.strictSpread (hasSuffix "zone" .) }}DoNotSchedule{{ else }}ScheduleAnyway{{ end }}
          labelSelector:
            matchLabels:
              {{- include "kuberaft.selectorLabels" $ | nindent 14 }}
        {{- end }}
        {{- end }}
      {{- if or (not .Values.persistence.enabled) (include "kuberaft.tls.peer" .) (include "kuberaft.tls.isMounted" .) $restoresWithKey $sourceSecrets .Values.extraVolumes .Values.restore.extraVolumes }}
      volumes:
        {{- if not .Values.persistence.enabled }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- if include "kuberaft.tls.peer" . }}
        - name: peer-tls
          secret:
            secretName: {{ include "kuberaft.tls.peerSecret" . }}
        {{- end }}
        {{- if include "kuberaft.tls.isMounted" . }}
        - name: client-tls
          secret:
            secretName: {{ include "kuberaft.tls.clientSecret" . }}
        {{- end }}
        {{- if $restoresWithKey }}
        {{- include "kuberaft.encryption.volumes" . | trim | nindent 8 }}
            # Only a restore reads it, so members start without the Secret.
            optional: true
        {{- end }}
        {{- with $sourceSecrets }}
        - name: follow
          projected:
            defaultMode: 0440
            sources:
              {{- . | nindent 14 }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- with .Values.restore.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
  {{- if .Values.persistence.enabled }}
  # Immutable: no labels that change with a version.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- with .Values.persistence.annotations }}
        annotations:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes:
          {{- toYaml .Values.persistence.accessModes | nindent 10 }}
        {{- with .Values.persistence.storageClassName }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
  {{- end }}
