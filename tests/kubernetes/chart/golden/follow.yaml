changed:
  Pod *-test:
    spec.securityContext.fsGroup:
      is: 65532
    spec.securityContext.fsGroupChangePolicy:
      is: OnRootMismatch
    spec.initContainers[put]:
      was:
        name: put
        image: ghcr.io/kuberaft/kuberaft:VERSION
        imagePullPolicy: IfNotPresent
        args:
        - put
        - --endpoints
        - http://kv-kuberaft:7001
        - helm-test
        - $(POD_UID)
        env:
        - name: POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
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
    spec.initContainers[get]:
      was:
        name: get
        image: ghcr.io/kuberaft/kuberaft:VERSION
        imagePullPolicy: IfNotPresent
        args:
        - get
        - --endpoints
        - http://kv-kuberaft:7001
        - --expect
        - $(POD_UID)
        - helm-test
        env:
        - name: POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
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
    spec.initContainers[follow]:
      is:
        name: follow
        image: ghcr.io/kuberaft/kuberaft:VERSION
        imagePullPolicy: IfNotPresent
        args:
        - follow
        - status
        - --endpoints
        - http://kv-kuberaft:7001
        env:
        - name: POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
        - name: KUBERAFT_PEER_SECRET_FILE
          value: /etc/kuberaft/peer/secret
        volumeMounts:
        - name: peer-secret
          mountPath: /etc/kuberaft/peer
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
    spec.containers[members].env[KUBERAFT_PEER_SECRET_FILE]:
      is:
        name: KUBERAFT_PEER_SECRET_FILE
        value: /etc/kuberaft/peer/secret
    spec.containers[members].volumeMounts:
      is:
      - name: peer-secret
        mountPath: /etc/kuberaft/peer
        readOnly: true
    spec.volumes:
      is:
      - name: peer-secret
        secret:
          secretName: kv-kuberaft-peer
          defaultMode: 288
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_FOLLOW]:
      is:
        name: KUBERAFT_FOLLOW
        value: https://etcd-0.example.org:2379,https://[2001:db8::1]:2379
