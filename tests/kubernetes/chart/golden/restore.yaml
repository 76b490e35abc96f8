changed:
  StatefulSet *:
    spec.template.spec.initContainers:
      is:
      - name: restore
        image: ghcr.io/kuberaft/kuberaft:VERSION
        imagePullPolicy: IfNotPresent
        args:
        - snapshot
        - restore
        - s3://backups/kv
        - --if-new
        - --data-dir=/var/lib/kuberaft/data
        - --name=$(POD)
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
          value: kv-kuberaft
        - name: KUBERAFT_KUBE_LATCH
          value: kv-kuberaft-cluster
        - name: AWS_REGION
          value: eu-west-1
        envFrom:
        - secretRef:
            name: backup-credentials
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 100m
            memory: 256Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - name: data
          mountPath: /var/lib/kuberaft
