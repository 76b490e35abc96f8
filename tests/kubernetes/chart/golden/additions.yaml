added:
  ConfigMap *-extra:
    apiVersion: v1
    data:
      release: kv
    kind: ConfigMap
    metadata:
      name: kv-kuberaft-extra
changed:
  ConfigMap *-access:
    metadata.labels.team:
      is: storage
  ConfigMap *-cluster:
    metadata.labels.team:
      is: storage
  ConfigMap *-restore:
    metadata.labels.team:
      is: storage
    data.pod.json.metadata.labels.team:
      is: storage
  Deployment *-archive:
    metadata.labels.team:
      is: storage
    spec.template.metadata.labels.team:
      is: storage
  NetworkPolicy *:
    metadata.labels.team:
      is: storage
  NetworkPolicy *-archive:
    metadata.labels.team:
      is: storage
  PersistentVolumeClaim *-archive:
    metadata.labels.team:
      is: storage
  Pod *-test:
    metadata.labels.team:
      is: storage
  PodDisruptionBudget *:
    metadata.labels.team:
      is: storage
  Role *:
    metadata.labels.team:
      is: storage
  RoleBinding *:
    metadata.labels.team:
      is: storage
  Secret *-administrator:
    metadata.labels.team:
      is: storage
  Secret *-app:
    metadata.labels.team:
      is: storage
  Secret *-credentials:
    metadata.labels.team:
      is: storage
  Secret *-peer:
    metadata.labels.team:
      is: storage
  Service *:
    metadata.labels.team:
      is: storage
  Service *-archive:
    metadata.labels.team:
      is: storage
  Service *-leader:
    metadata.labels.team:
      is: storage
  Service *-peers:
    metadata.labels.team:
      is: storage
  ServiceAccount *:
    metadata.labels.team:
      is: storage
  StatefulSet *:
    metadata.labels.team:
      is: storage
    metadata.annotations.a:
      is: b
    spec.template.metadata.labels.team:
      is: storage
    spec.template.spec.containers[kuberaft].env[KUBERAFT_SERVICE_ACCOUNT_AUDIENCE]:
      was:
        name: KUBERAFT_SERVICE_ACCOUNT_AUDIENCE
        value: kv-kuberaft.default
    spec.template.spec.containers[kuberaft].volumeMounts[scratch]:
      is:
        mountPath: /scratch
        name: scratch
    spec.template.spec.containers[kuberaft].envFrom:
      is:
      - secretRef:
          name: more
    spec.template.spec.containers[side]:
      is:
        image: example.org/side:1
        name: side
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
    spec.template.spec.initContainers:
      is:
      - image: example.org/first:1
        name: first
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
    spec.template.spec.volumes:
      is:
      - emptyDir: {}
        name: scratch
