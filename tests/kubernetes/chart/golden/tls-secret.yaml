added:
  CronJob *-backup:
    apiVersion: batch/v1
    kind: CronJob
    metadata:
      name: kv-kuberaft-backup
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: backup
    spec:
      schedule: 17 2 * * *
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
                - save
                - --to=/backups
                - --keep=7
                - --endpoints=https://kv-kuberaft:7001
                - --timeout=30s
                env:
                - name: KUBERAFT_PEER_SECRET_FILE
                  value: /etc/kuberaft/administrator/secret
                - name: KUBERAFT_TLS_CA
                  value: /etc/kuberaft/administrator/ca.crt
                resources:
                  limits:
                    memory: 256Mi
                  requests:
                    cpu: 50m
                    memory: 64Mi
                securityContext:
                  allowPrivilegeEscalation: false
                  capabilities:
                    drop:
                    - ALL
                  readOnlyRootFilesystem: true
                volumeMounts:
                - name: backups
                  mountPath: /backups
                - name: administrator
                  mountPath: /etc/kuberaft/administrator
                  readOnly: true
              volumes:
              - name: backups
                persistentVolumeClaim:
                  claimName: kv-kuberaft-backup
              - name: administrator
                secret:
                  secretName: kv-kuberaft-administrator
                  defaultMode: 288
                  items:
                  - key: secret
                    path: secret
                  - key: ca.crt
                    path: ca.crt
  Job *-bind-hash:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: kv-kuberaft-bind-hash
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: bind
    spec:
      template:
        metadata:
          labels:
            app.kubernetes.io/part-of: kv
            app.kubernetes.io/component: bind
            sidecar.istio.io/inject: 'false'
          annotations:
            linkerd.io/inject: disabled
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile:
              type: RuntimeDefault
          containers:
          - name: bind
            image: ghcr.io/kuberaft/kuberaft:VERSION
            imagePullPolicy: IfNotPresent
            args:
            - --version
            resources:
              limits:
                memory: 128Mi
              requests:
                cpu: 10m
                memory: 32Mi
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop:
                - ALL
              readOnlyRootFilesystem: true
          volumes:
          - name: backups
            persistentVolumeClaim:
              claimName: kv-kuberaft-backup
  Job *-wait:
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: kv-kuberaft-wait
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: wait
      annotations:
        helm.sh/hook: post-install,post-upgrade,post-rollback
        helm.sh/hook-weight: '-100'
        helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 285
      template:
        metadata:
          labels:
            app.kubernetes.io/name: kuberaft
            app.kubernetes.io/instance: kv
            app.kubernetes.io/component: wait
        spec:
          restartPolicy: Never
          serviceAccountName: kv-kuberaft-wait
          enableServiceLinks: false
          securityContext:
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile:
              type: RuntimeDefault
          containers:
          - name: wait
            image: ghcr.io/kuberaft/kuberaft:VERSION
            imagePullPolicy: IfNotPresent
            args:
            - status
            - --wait=270s
            - --statefulset=kv-kuberaft
            - --endpoints=https://kv-kuberaft:7001
            - --output=table
            resources:
              limits:
                memory: 128Mi
              requests:
                cpu: 10m
                memory: 32Mi
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop:
                - ALL
              readOnlyRootFilesystem: true
  PersistentVolumeClaim *-backup:
    apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: kv-kuberaft-backup
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: backup
      annotations:
        argocd.argoproj.io/compare-options: IgnoreExtraneous
        argocd.argoproj.io/sync-options: Prune=false,Delete=false
        helm.sh/resource-policy: keep
        kustomize.toolkit.fluxcd.io/prune: disabled
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 10Gi
  Role *-wait:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata:
      name: kv-kuberaft-wait
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: wait
    rules:
    - apiGroups:
      - apps
      resources:
      - statefulsets
      resourceNames:
      - kv-kuberaft
      verbs:
      - get
    - apiGroups:
      - ''
      resources:
      - configmaps
      resourceNames:
      - kv-kuberaft-access
      - kv-kuberaft-cluster
      verbs:
      - get
    - apiGroups:
      - ''
      resources:
      - secrets
      resourceNames:
      - kv-kuberaft-administrator
      verbs:
      - get
  RoleBinding *-wait:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata:
      name: kv-kuberaft-wait
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: wait
    roleRef:
      apiGroup: rbac.authorization.k8s.io
      kind: Role
      name: kv-kuberaft-wait
    subjects:
    - kind: ServiceAccount
      name: kv-kuberaft-wait
      namespace: default
  ServiceAccount *-wait:
    apiVersion: v1
    kind: ServiceAccount
    metadata:
      name: kv-kuberaft-wait
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: wait
removed:
- Secret *-peer
changed:
  Pod *-test:
    spec.containers[members].args:
      was:
      - status
      - --members
      - --wait
      - 2m
      - --endpoints
      - https://kv-kuberaft:7001
      is:
      - status
      - --members
      - --wait
      - 2m
      - --endpoints
      - https://kv-kuberaft:7001
      - --tls-server-name
      - kv-kuberaft
  Role *:
    rules:
      was:
      - apiGroups:
        - apps
        resources:
        - statefulsets
        resourceNames:
        - kv-kuberaft
        verbs:
        - get
        - list
        - watch
      - apiGroups:
        - ''
        resources:
        - pods
        resourceNames:
        - kv-kuberaft-0
        - kv-kuberaft-1
        - kv-kuberaft-2
        - kv-kuberaft-3
        - kv-kuberaft-4
        - kv-kuberaft-5
        - kv-kuberaft-6
        - kv-kuberaft-7
        - kv-kuberaft-8
        verbs:
        - get
        - patch
        - delete
      - apiGroups:
        - ''
        resources:
        - pods/eviction
        resourceNames:
        - kv-kuberaft-0
        - kv-kuberaft-1
        - kv-kuberaft-2
        - kv-kuberaft-3
        - kv-kuberaft-4
        - kv-kuberaft-5
        - kv-kuberaft-6
        - kv-kuberaft-7
        - kv-kuberaft-8
        verbs:
        - create
      - apiGroups:
        - ''
        resources:
        - persistentvolumeclaims
        resourceNames:
        - data-kv-kuberaft-0
        - data-kv-kuberaft-1
        - data-kv-kuberaft-2
        - data-kv-kuberaft-3
        - data-kv-kuberaft-4
        - data-kv-kuberaft-5
        - data-kv-kuberaft-6
        - data-kv-kuberaft-7
        - data-kv-kuberaft-8
        verbs:
        - get
        - patch
      - apiGroups:
        - ''
        resources:
        - persistentvolumeclaims
        resourceNames:
        - kv-kuberaft-backup
        - kv-kuberaft-archive
        verbs:
        - get
      - apiGroups:
        - ''
        resources:
        - configmaps
        resourceNames:
        - kv-kuberaft-cluster
        verbs:
        - get
        - patch
      - apiGroups:
        - ''
        resources:
        - secrets
        resourceNames:
        - kv-kuberaft-credentials
        - kv-kuberaft-administrator
        - kv-kuberaft-peer
        - kv-kuberaft-app
        verbs:
        - get
        - patch
      - apiGroups:
        - ''
        resources:
        - configmaps
        resourceNames:
        - kv-kuberaft-access
        verbs:
        - get
      - apiGroups:
        - discovery.k8s.io
        resources:
        - endpointslices
        verbs:
        - list
        - watch
      - apiGroups:
        - ''
        resources:
        - events
        verbs:
        - create
        - patch
      is:
      - apiGroups:
        - apps
        resources:
        - statefulsets
        resourceNames:
        - kv-kuberaft
        verbs:
        - get
        - list
        - watch
      - apiGroups:
        - ''
        resources:
        - pods
        resourceNames:
        - kv-kuberaft-0
        - kv-kuberaft-1
        - kv-kuberaft-2
        - kv-kuberaft-3
        - kv-kuberaft-4
        - kv-kuberaft-5
        - kv-kuberaft-6
        - kv-kuberaft-7
        - kv-kuberaft-8
        verbs:
        - get
        - patch
        - delete
      - apiGroups:
        - ''
        resources:
        - pods/eviction
        resourceNames:
        - kv-kuberaft-0
        - kv-kuberaft-1
        - kv-kuberaft-2
        - kv-kuberaft-3
        - kv-kuberaft-4
        - kv-kuberaft-5
        - kv-kuberaft-6
        - kv-kuberaft-7
        - kv-kuberaft-8
        verbs:
        - create
      - apiGroups:
        - ''
        resources:
        - persistentvolumeclaims
        resourceNames:
        - data-kv-kuberaft-0
        - data-kv-kuberaft-1
        - data-kv-kuberaft-2
        - data-kv-kuberaft-3
        - data-kv-kuberaft-4
        - data-kv-kuberaft-5
        - data-kv-kuberaft-6
        - data-kv-kuberaft-7
        - data-kv-kuberaft-8
        verbs:
        - get
        - patch
      - apiGroups:
        - ''
        resources:
        - persistentvolumeclaims
        resourceNames:
        - kv-kuberaft-backup
        - kv-kuberaft-archive
        verbs:
        - get
      - apiGroups:
        - ''
        resources:
        - configmaps
        resourceNames:
        - kv-kuberaft-cluster
        verbs:
        - get
        - patch
      - apiGroups:
        - ''
        resources:
        - secrets
        resourceNames:
        - kv-kuberaft-credentials
        - kv-kuberaft-administrator
        - kv-kuberaft-app
        verbs:
        - get
        - patch
      - apiGroups:
        - ''
        resources:
        - configmaps
        resourceNames:
        - kv-kuberaft-access
        verbs:
        - get
      - apiGroups:
        - discovery.k8s.io
        resources:
        - endpointslices
        verbs:
        - list
        - watch
      - apiGroups:
        - batch
        resources:
        - cronjobs
        resourceNames:
        - kv-kuberaft-backup
        verbs:
        - get
      - apiGroups:
        - batch
        resources:
        - jobs
        verbs:
        - get
        - delete
      - apiGroups:
        - ''
        resources:
        - events
        verbs:
        - create
        - patch
  Service *:
    spec.ports[client].appProtocol:
      is: https
    spec.ports[etcd].appProtocol:
      is: https
  Service *-leader:
    spec.ports[client].appProtocol:
      is: https
    spec.ports[etcd].appProtocol:
      is: https
  Service *-peers:
    spec.ports[client].appProtocol:
      is: https
    spec.ports[etcd].appProtocol:
      is: https
  StatefulSet *:
    metadata.annotations.kuberaft.io/claims:
      was: '{"archive":""}'
      is: '{"archive":"","backup":""}'
    metadata.annotations.kuberaft.io/cron-jobs:
      is: kv-kuberaft-backup
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_PEER_SECRET]:
      was:
        name: KUBERAFT_KUBE_PEER_SECRET
        value: kv-kuberaft-peer
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_TLS_NAMES]:
      was:
        name: KUBERAFT_KUBE_TLS_NAMES
        value: kv-kuberaft,kv-kuberaft.default,kv-kuberaft.default.svc,kv-kuberaft.default.svc.cluster.local,kv-kuberaft-leader,kv-kuberaft-leader.default,kv-kuberaft-leader.default.svc,kv-kuberaft-leader.default.svc.cluster.local,kv-kuberaft-peers,kv-kuberaft-peers.default,kv-kuberaft-peers.default.svc,kv-kuberaft-peers.default.svc.cluster.local,*.kv-kuberaft-peers.default,*.kv-kuberaft-peers.default.svc,*.kv-kuberaft-peers.default.svc.cluster.local,localhost,127.0.0.1,::1,$(KUBERAFT_POD_IP)
    spec.template.spec.containers[kuberaft].env[KUBERAFT_AUTH_REQUIRED]:
      is:
        name: KUBERAFT_AUTH_REQUIRED
        value: 'false'
    spec.template.spec.containers[kuberaft].env[KUBERAFT_PEER_TLS_CERT]:
      is:
        name: KUBERAFT_PEER_TLS_CERT
        value: /etc/kuberaft/tls/peer/tls.crt
    spec.template.spec.containers[kuberaft].env[KUBERAFT_PEER_TLS_KEY]:
      is:
        name: KUBERAFT_PEER_TLS_KEY
        value: /etc/kuberaft/tls/peer/tls.key
    spec.template.spec.containers[kuberaft].env[KUBERAFT_PEER_TLS_CA]:
      is:
        name: KUBERAFT_PEER_TLS_CA
        value: /etc/kuberaft/tls/peer/ca.crt
    spec.template.spec.containers[kuberaft].env[KUBERAFT_PEER_TLS_ALLOWED_NAME]:
      is:
        name: KUBERAFT_PEER_TLS_ALLOWED_NAME
        value: members.example.org
    spec.template.spec.containers[kuberaft].env[KUBERAFT_CLIENT_TLS_CERT]:
      is:
        name: KUBERAFT_CLIENT_TLS_CERT
        value: /etc/kuberaft/tls/client/tls.crt
    spec.template.spec.containers[kuberaft].env[KUBERAFT_CLIENT_TLS_KEY]:
      is:
        name: KUBERAFT_CLIENT_TLS_KEY
        value: /etc/kuberaft/tls/client/tls.key
    spec.template.spec.containers[kuberaft].env[KUBERAFT_CLIENT_TLS_CLIENT_CA]:
      is:
        name: KUBERAFT_CLIENT_TLS_CLIENT_CA
        value: /etc/kuberaft/tls/client/ca.crt
    spec.template.spec.containers[kuberaft].env[KUBERAFT_TLS_CA]:
      is:
        name: KUBERAFT_TLS_CA
        value: /etc/kuberaft/tls/client/ca.crt
    spec.template.spec.containers[kuberaft].env[KUBERAFT_CLIENT_TLS_REQUIRE]:
      is:
        name: KUBERAFT_CLIENT_TLS_REQUIRE
        value: certificate
    spec.template.spec.containers[kuberaft].env[KUBERAFT_ENDPOINTS]:
      is:
        name: KUBERAFT_ENDPOINTS
        value: https://localhost:7001
    spec.template.spec.containers[kuberaft].volumeMounts[peer-tls]:
      is:
        name: peer-tls
        mountPath: /etc/kuberaft/tls/peer
        readOnly: true
    spec.template.spec.containers[kuberaft].volumeMounts[client-tls]:
      is:
        name: client-tls
        mountPath: /etc/kuberaft/tls/client
        readOnly: true
    spec.template.spec.volumes:
      is:
      - name: peer-tls
        secret:
          secretName: members
      - name: client-tls
        secret:
          secretName: certificates
