added:
  Pod *-test:
    apiVersion: v1
    kind: Pod
    metadata:
      name: kv-kuberaft-test
      namespace: default
      labels:
        app.kubernetes.io/name: kuberaft
        app.kubernetes.io/instance: kv
        app.kubernetes.io/version: VERSION
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: kuberaft-VERSION
        app.kubernetes.io/component: test
      annotations:
        helm.sh/hook: test
        helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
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
      initContainers:
      - name: put
        image: ghcr.io/kuberaft/kuberaft:VERSION
        imagePullPolicy: IfNotPresent
        args:
        - put
        - --endpoints
        - https://kv-kuberaft:7001
        - helm-test
        - $(POD_UID)
        env:
        - name: POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
        - name: KUBERAFT_PEER_SECRET_FILE
          value: /etc/kuberaft/administrator/secret
        - name: KUBERAFT_TLS_CA
          value: /etc/kuberaft/administrator/ca.crt
        volumeMounts:
        - name: administrator
          mountPath: /etc/kuberaft/administrator
          readOnly: true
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
      - name: get
        image: ghcr.io/kuberaft/kuberaft:VERSION
        imagePullPolicy: IfNotPresent
        args:
        - get
        - --endpoints
        - https://kv-kuberaft:7001
        - --expect
        - $(POD_UID)
        - helm-test
        env:
        - name: POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
        - name: KUBERAFT_PEER_SECRET_FILE
          value: /etc/kuberaft/administrator/secret
        - name: KUBERAFT_TLS_CA
          value: /etc/kuberaft/administrator/ca.crt
        volumeMounts:
        - name: administrator
          mountPath: /etc/kuberaft/administrator
          readOnly: true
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
      - name: addresses
        image: ghcr.io/kuberaft/kuberaft:VERSION
        imagePullPolicy: IfNotPresent
        args:
        - status
        - --wait
        - 2m
        - --endpoints
        - https://kv-kuberaft:7001,https://kv-kuberaft.default:7001,https://kv-kuberaft.default.svc:7001,https://kv-kuberaft.default.svc:2379,https://kv-kuberaft-leader.default.svc:7001
        env:
        - name: POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
        - name: KUBERAFT_PEER_SECRET_FILE
          value: /etc/kuberaft/administrator/secret
        - name: KUBERAFT_TLS_CA
          value: /etc/kuberaft/administrator/ca.crt
        volumeMounts:
        - name: administrator
          mountPath: /etc/kuberaft/administrator
          readOnly: true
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
      containers:
      - name: members
        image: ghcr.io/kuberaft/kuberaft:VERSION
        imagePullPolicy: IfNotPresent
        args:
        - status
        - --members
        - --wait
        - 2m
        - --endpoints
        - https://kv-kuberaft:7001
        env:
        - name: POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
        - name: KUBERAFT_PEER_SECRET_FILE
          value: /etc/kuberaft/administrator/secret
        - name: KUBERAFT_TLS_CA
          value: /etc/kuberaft/administrator/ca.crt
        volumeMounts:
        - name: administrator
          mountPath: /etc/kuberaft/administrator
          readOnly: true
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
      - name: administrator
        secret:
          secretName: kv-kuberaft-administrator
          defaultMode: 288
          items:
          - key: secret
            path: secret
          - key: ca.crt
            path: ca.crt
