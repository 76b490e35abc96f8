removed:
- Secret *-peer
changed:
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
        - kv-kuberaft-peer
        verbs:
        - get
        - patch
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
  StatefulSet *:
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_PEER_SECRET]:
      was:
        name: KUBERAFT_KUBE_PEER_SECRET
        value: kv-kuberaft-peer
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
    spec.template.spec.containers[kuberaft].volumeMounts[peer-tls]:
      is:
        name: peer-tls
        mountPath: /etc/kuberaft/tls/peer
        readOnly: true
    spec.template.spec.volumes:
      is:
      - name: peer-tls
        secret:
          secretName: members
