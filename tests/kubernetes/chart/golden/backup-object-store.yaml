added:
  CronJob *-backup-check:
    apiVersion: batch/v1
    kind: CronJob
    metadata:
      name: kv-kuberaft-backup-check
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: backup
    spec:
      schedule: 17 5 * * 0
      suspend: false
      concurrencyPolicy: Forbid
      startingDeadlineSeconds: 3600
      successfulJobsHistoryLimit: 1
      failedJobsHistoryLimit: 3
      jobTemplate:
        metadata:
          annotations:
            kuberaft.io/template-hash: <hash>
        spec:
          backoffLimit: 3
          template:
            metadata:
              labels:
                app.kubernetes.io/name: kuberaft
                app.kubernetes.io/instance: kv
                app.kubernetes.io/component: backup
            spec:
              restartPolicy: Never
              serviceAccountName: backups
              automountServiceAccountToken: false
              enableServiceLinks: false
              securityContext:
                fsGroup: 65532
                fsGroupChangePolicy: OnRootMismatch
                runAsGroup: 65532
                runAsNonRoot: true
                runAsUser: 65532
                seccompProfile:
                  type: RuntimeDefault
              containers:
              - name: backup
                image: ghcr.io/kuberaft/kuberaft:VERSION
                imagePullPolicy: IfNotPresent
                args:
                - snapshot
                - inspect
                - s3://backups/kv
                env:
                - name: AWS_REGION
                  value: eu-west-1
                envFrom:
                - secretRef:
                    name: backup-credentials
                resources:
                  limits:
                    memory: 2Gi
                  requests:
                    cpu: 50m
                    memory: 64Mi
                securityContext:
                  allowPrivilegeEscalation: false
                  capabilities:
                    drop:
                    - ALL
                  readOnlyRootFilesystem: true
removed:
- Job *-bind-hash
- PersistentVolumeClaim *-backup
changed:
  CronJob *-backup:
    spec.jobTemplate.spec.template.spec.containers[backup].args:
      was:
      - snapshot
      - save
      - --to=/backups
      - --keep=7
      - --endpoints=https://kv-kuberaft:7001
      - --timeout=30s
      is:
      - snapshot
      - save
      - --to=s3://backups/kv
      - --keep=7
      - --keep-for=720h
      - --endpoints=https://kv-kuberaft:7001
      - --timeout=30s
    spec.jobTemplate.spec.template.spec.containers[backup].env[AWS_REGION]:
      is:
        name: AWS_REGION
        value: eu-west-1
    spec.jobTemplate.spec.template.spec.containers[backup].volumeMounts[backups]:
      was:
        name: backups
        mountPath: /backups
    spec.jobTemplate.spec.template.spec.containers[backup].envFrom:
      is:
      - secretRef:
          name: backup-credentials
    spec.jobTemplate.spec.template.spec.volumes[backups]:
      was:
        name: backups
        persistentVolumeClaim:
          claimName: kv-kuberaft-backup
    spec.jobTemplate.spec.template.spec.serviceAccountName:
      is: backups
  Role *:
    rules[9].resourceNames:
      was:
      - kv-kuberaft-backup
      is:
      - kv-kuberaft-backup
      - kv-kuberaft-backup-check
  StatefulSet *:
    metadata.annotations.kuberaft.io/cron-jobs:
      was: kv-kuberaft-backup
      is: kv-kuberaft-backup,kv-kuberaft-backup-check
    metadata.annotations.kuberaft.io/claims:
      was: '{"archive":"","backup":""}'
      is: '{"archive":""}'
