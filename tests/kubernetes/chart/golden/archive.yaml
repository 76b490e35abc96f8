added:
  Deployment *-archive:
    apiVersion: apps/v1
    kind: Deployment
    metadata:
      name: kv-kuberaft-archive
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: archive
    spec:
      replicas: 1
      strategy:
        type: Recreate
      selector:
        matchLabels:
          app.kubernetes.io/name: kuberaft
          app.kubernetes.io/instance: kv
          app.kubernetes.io/component: archive
      template:
        metadata:
          labels:
            app.kubernetes.io/name: kuberaft
            app.kubernetes.io/instance: kv
            app.kubernetes.io/component: archive
        spec:
          automountServiceAccountToken: false
          enableServiceLinks: false
          terminationGracePeriodSeconds: 60
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile:
              type: RuntimeDefault
          containers:
          - name: archive
            image: ghcr.io/kuberaft/kuberaft:VERSION
            imagePullPolicy: IfNotPresent
            args:
            - archive
            - --to=/archive
            - --interval=5s
            - --base-interval=24h
            - --keep-for=168h
            - --metrics-addr=[::]:7002
            - --endpoints=http://kv-kuberaft:7001
            env:
            - name: KUBERAFT_PEER_SECRET_FILE
              value: /etc/kuberaft/peer/secret
            ports:
            - name: ops
              containerPort: 7002
            readinessProbe:
              httpGet:
                path: /metrics
                port: ops
              periodSeconds: 5
              timeoutSeconds: 5
            resources:
              limits:
                memory: 512Mi
              requests:
                cpu: 50m
                memory: 128Mi
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop:
                - ALL
              readOnlyRootFilesystem: true
            volumeMounts:
            - mountPath: /archive
              name: archive
            - mountPath: /etc/kuberaft/peer
              name: peer-secret
              readOnly: true
          volumes:
          - name: archive
            persistentVolumeClaim:
              claimName: kv-kuberaft-archive
          - name: peer-secret
            secret:
              defaultMode: 288
              items:
              - key: secret
                path: secret
              secretName: kv-kuberaft-peer
  NetworkPolicy *-archive:
    apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata:
      name: kv-kuberaft-archive
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: archive
    spec:
      podSelector:
        matchLabels:
          app.kubernetes.io/name: kuberaft
          app.kubernetes.io/instance: kv
          app.kubernetes.io/component: archive
      policyTypes:
      - Ingress
      ingress:
      - ports:
        - port: ops
        - port: 15008
  PersistentVolumeClaim *-archive:
    apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: kv-kuberaft-archive
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: archive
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
  Service *-archive:
    apiVersion: v1
    kind: Service
    metadata:
      name: kv-kuberaft-archive
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: archive
    spec:
      clusterIP: None
      selector:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/component: archive
      ports:
      - name: ops
        port: 7002
        targetPort: ops
        appProtocol: http
changed:
  StatefulSet *:
    metadata.annotations.kuberaft.io/claims:
      is: '{"archive":""}'
    spec.template.spec.containers[kuberaft].env[KUBERAFT_LOG_RETENTION_BYTES]:
      is:
        name: KUBERAFT_LOG_RETENTION_BYTES
        value: 256MiB
