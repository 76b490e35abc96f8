changed:
  Pod *-test:
    spec.initContainers[put]:
      was:
        name: put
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
    spec.initContainers[get]:
      was:
        name: get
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
    spec.initContainers[follow]:
      is:
        name: follow
        image: ghcr.io/kuberaft/kuberaft:VERSION
        imagePullPolicy: IfNotPresent
        args:
        - follow
        - status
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
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_AUTH_REQUIRED]:
      is:
        name: KUBERAFT_AUTH_REQUIRED
        value: 'true'
    spec.template.spec.containers[kuberaft].env[KUBERAFT_FOLLOW]:
      is:
        name: KUBERAFT_FOLLOW
        value: https://east.example.org:7001
    spec.template.spec.containers[kuberaft].env[KUBERAFT_FOLLOW_TLS_CA]:
      is:
        name: KUBERAFT_FOLLOW_TLS_CA
        value: /etc/kuberaft/follow/ca.crt
    spec.template.spec.containers[kuberaft].env[KUBERAFT_FOLLOW_SECRET_FILE]:
      is:
        name: KUBERAFT_FOLLOW_SECRET_FILE
        value: /etc/kuberaft/follow/peer-secret
    spec.template.spec.containers[kuberaft].volumeMounts[follow]:
      is:
        name: follow
        mountPath: /etc/kuberaft/follow
        readOnly: true
    spec.template.spec.volumes:
      is:
      - name: follow
        projected:
          defaultMode: 288
          sources:
          - secret:
              name: east
              optional: true
              items:
              - key: ca.crt
                path: ca.crt
          - secret:
              name: east
              optional: true
              items:
              - key: peer
                path: peer-secret
