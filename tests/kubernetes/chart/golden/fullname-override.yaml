changed:
  ConfigMap *-access:
    metadata.name:
      was: kv-kuberaft-access
      is: store-access
    data.applications.json:
      was: '[{"isDefault":true,"name":"app","namespace":"default","prefix":"","secretName":"kv-kuberaft-app"}]

        '
      is: '[{"isDefault":true,"name":"app","namespace":"default","prefix":"","secretName":"store-app"}]

        '
  ConfigMap *-cluster:
    metadata.name:
      was: kv-kuberaft-cluster
      is: store-cluster
  ConfigMap *-restore:
    metadata.name:
      was: kv-kuberaft-restore
      is: store-restore
    data.pod.json.metadata.name:
      was: kv-kuberaft-restore
      is: store-restore
    data.pod.json.spec.containers[restore].args[4]:
      was: --name=kv-kuberaft-0
      is: --name=store-0
    data.pod.json.spec.volumes[data].persistentVolumeClaim.claimName:
      was: data-kv-kuberaft-0
      is: data-store-0
    data.pod.json.spec.volumes[restored].persistentVolumeClaim.claimName:
      was: kv-kuberaft-archive
      is: store-archive
  Deployment *-archive:
    metadata.name:
      was: kv-kuberaft-archive
      is: store-archive
    spec.template.spec.containers[archive].args[7]:
      was: --endpoints=https://kv-kuberaft:7001
      is: --endpoints=https://store:7001
    spec.template.spec.volumes[archive].persistentVolumeClaim.claimName:
      was: kv-kuberaft-archive
      is: store-archive
    spec.template.spec.volumes[administrator].secret.secretName:
      was: kv-kuberaft-administrator
      is: store-administrator
  NetworkPolicy *:
    metadata.name:
      was: kv-kuberaft
      is: store
  NetworkPolicy *-archive:
    metadata.name:
      was: kv-kuberaft-archive
      is: store-archive
  PersistentVolumeClaim *-archive:
    metadata.name:
      was: kv-kuberaft-archive
      is: store-archive
  Pod *-test:
    metadata.name:
      was: kv-kuberaft-test
      is: store-test
    spec.initContainers[put].args[2]:
      was: https://kv-kuberaft:7001
      is: https://store:7001
    spec.initContainers[get].args[2]:
      was: https://kv-kuberaft:7001
      is: https://store:7001
    spec.initContainers[addresses].args[4]:
      was: https://kv-kuberaft:7001,https://kv-kuberaft.default:7001,https://kv-kuberaft.default.svc:7001,https://kv-kuberaft.default.svc:2379,https://kv-kuberaft-leader.default.svc:7001
      is: https://store:7001,https://store.default:7001,https://store.default.svc:7001,https://store.default.svc:2379,https://store-leader.default.svc:7001
    spec.containers[members].args[5]:
      was: https://kv-kuberaft:7001
      is: https://store:7001
    spec.volumes[administrator].secret.secretName:
      was: kv-kuberaft-administrator
      is: store-administrator
  PodDisruptionBudget *:
    metadata.name:
      was: kv-kuberaft
      is: store
  Role *:
    metadata.name:
      was: kv-kuberaft
      is: store
    rules[0].resourceNames[0]:
      was: kv-kuberaft
      is: store
    rules[1].resourceNames[0]:
      was: kv-kuberaft-0
      is: store-0
    rules[1].resourceNames[1]:
      was: kv-kuberaft-1
      is: store-1
    rules[1].resourceNames[2]:
      was: kv-kuberaft-2
      is: store-2
    rules[1].resourceNames[3]:
      was: kv-kuberaft-3
      is: store-3
    rules[1].resourceNames[4]:
      was: kv-kuberaft-4
      is: store-4
    rules[1].resourceNames[5]:
      was: kv-kuberaft-5
      is: store-5
    rules[1].resourceNames[6]:
      was: kv-kuberaft-6
      is: store-6
    rules[1].resourceNames[7]:
      was: kv-kuberaft-7
      is: store-7
    rules[1].resourceNames[8]:
      was: kv-kuberaft-8
      is: store-8
    rules[2].resourceNames[0]:
      was: kv-kuberaft-0
      is: store-0
    rules[2].resourceNames[1]:
      was: kv-kuberaft-1
      is: store-1
    rules[2].resourceNames[2]:
      was: kv-kuberaft-2
      is: store-2
    rules[2].resourceNames[3]:
      was: kv-kuberaft-3
      is: store-3
    rules[2].resourceNames[4]:
      was: kv-kuberaft-4
      is: store-4
    rules[2].resourceNames[5]:
      was: kv-kuberaft-5
      is: store-5
    rules[2].resourceNames[6]:
      was: kv-kuberaft-6
      is: store-6
    rules[2].resourceNames[7]:
      was: kv-kuberaft-7
      is: store-7
    rules[2].resourceNames[8]:
      was: kv-kuberaft-8
      is: store-8
    rules[3].resourceNames[0]:
      was: data-kv-kuberaft-0
      is: data-store-0
    rules[3].resourceNames[1]:
      was: data-kv-kuberaft-1
      is: data-store-1
    rules[3].resourceNames[2]:
      was: data-kv-kuberaft-2
      is: data-store-2
    rules[3].resourceNames[3]:
      was: data-kv-kuberaft-3
      is: data-store-3
    rules[3].resourceNames[4]:
      was: data-kv-kuberaft-4
      is: data-store-4
    rules[3].resourceNames[5]:
      was: data-kv-kuberaft-5
      is: data-store-5
    rules[3].resourceNames[6]:
      was: data-kv-kuberaft-6
      is: data-store-6
    rules[3].resourceNames[7]:
      was: data-kv-kuberaft-7
      is: data-store-7
    rules[3].resourceNames[8]:
      was: data-kv-kuberaft-8
      is: data-store-8
    rules[4].resourceNames[0]:
      was: kv-kuberaft-backup
      is: store-backup
    rules[4].resourceNames[1]:
      was: kv-kuberaft-archive
      is: store-archive
    rules[5].resourceNames[0]:
      was: kv-kuberaft-cluster
      is: store-cluster
    rules[6].resourceNames[0]:
      was: kv-kuberaft-credentials
      is: store-credentials
    rules[6].resourceNames[1]:
      was: kv-kuberaft-administrator
      is: store-administrator
    rules[6].resourceNames[2]:
      was: kv-kuberaft-peer
      is: store-peer
    rules[6].resourceNames[3]:
      was: kv-kuberaft-app
      is: store-app
    rules[7].resourceNames[0]:
      was: kv-kuberaft-access
      is: store-access
  RoleBinding *:
    metadata.name:
      was: kv-kuberaft
      is: store
    roleRef.name:
      was: kv-kuberaft
      is: store
    subjects[kv-kuberaft]:
      was:
        kind: ServiceAccount
        name: kv-kuberaft
        namespace: default
    subjects[store]:
      is:
        kind: ServiceAccount
        name: store
        namespace: default
  Secret *-administrator:
    metadata.name:
      was: kv-kuberaft-administrator
      is: store-administrator
  Secret *-app:
    metadata.name:
      was: kv-kuberaft-app
      is: store-app
    data.ETCDCTL_ENDPOINTS:
      was: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2YzoyMzc5
      is: aHR0cHM6Ly9zdG9yZS5kZWZhdWx0LnN2YzoyMzc5
    data.KUBERAFT_ENDPOINTS:
      was: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2YzoyMzc5
      is: aHR0cHM6Ly9zdG9yZS5kZWZhdWx0LnN2YzoyMzc5
    data.endpoints:
      was: aHR0cHM6Ly9rdi1rdWJlcmFmdC5kZWZhdWx0LnN2YzoyMzc5
      is: aHR0cHM6Ly9zdG9yZS5kZWZhdWx0LnN2YzoyMzc5
  Secret *-credentials:
    metadata.name:
      was: kv-kuberaft-credentials
      is: store-credentials
  Secret *-peer:
    metadata.name:
      was: kv-kuberaft-peer
      is: store-peer
  Service *:
    metadata.name:
      was: kv-kuberaft
      is: store
  Service *-archive:
    metadata.name:
      was: kv-kuberaft-archive
      is: store-archive
  Service *-leader:
    metadata.name:
      was: kv-kuberaft-leader
      is: store-leader
  Service *-peers:
    metadata.name:
      was: kv-kuberaft-peers
      is: store-peers
  ServiceAccount *:
    metadata.name:
      was: kv-kuberaft
      is: store
  StatefulSet *:
    metadata.name:
      was: kv-kuberaft
      is: store
    spec.serviceName:
      was: kv-kuberaft-peers
      is: store-peers
    spec.template.spec.serviceAccountName:
      was: kv-kuberaft
      is: store
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_STATEFULSET].value:
      was: kv-kuberaft
      is: store
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_SERVICE].value:
      was: kv-kuberaft-peers
      is: store-peers
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_LATCH].value:
      was: kv-kuberaft-cluster
      is: store-cluster
    spec.template.spec.containers[kuberaft].env[KUBERAFT_ADVERTISE_CLIENT_ADDR].value:
      was: $(KUBERAFT_NAME).kv-kuberaft-peers.default.svc:7001
      is: $(KUBERAFT_NAME).store-peers.default.svc:7001
    spec.template.spec.containers[kuberaft].env[KUBERAFT_ALLOWED_HOSTS].value:
      was: kv-kuberaft.default,kv-kuberaft-peers.default,kv-kuberaft-leader.default,*.kv-kuberaft-peers,*.kv-kuberaft-peers.default
      is: store.default,store-peers.default,store-leader.default,*.store-peers,*.store-peers.default
    spec.template.spec.containers[kuberaft].env[KUBERAFT_AUTH_CONFIGMAP].value:
      was: kv-kuberaft-access
      is: store-access
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_CREDENTIALS].value:
      was: kv-kuberaft-credentials
      is: store-credentials
    spec.template.spec.containers[kuberaft].env[KUBERAFT_SERVICE_ACCOUNT_AUDIENCE].value:
      was: kv-kuberaft.default
      is: store.default
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_PEER_SECRET].value:
      was: kv-kuberaft-peer
      is: store-peer
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_TLS_NAMES].value:
      was: kv-kuberaft,kv-kuberaft.default,kv-kuberaft.default.svc,kv-kuberaft.default.svc.cluster.local,kv-kuberaft-leader,kv-kuberaft-leader.default,kv-kuberaft-leader.default.svc,kv-kuberaft-leader.default.svc.cluster.local,kv-kuberaft-peers,kv-kuberaft-peers.default,kv-kuberaft-peers.default.svc,kv-kuberaft-peers.default.svc.cluster.local,*.kv-kuberaft-peers.default,*.kv-kuberaft-peers.default.svc,*.kv-kuberaft-peers.default.svc.cluster.local,localhost,127.0.0.1,::1,$(KUBERAFT_POD_IP)
      is: store,store.default,store.default.svc,store.default.svc.cluster.local,store-leader,store-leader.default,store-leader.default.svc,store-leader.default.svc.cluster.local,store-peers,store-peers.default,store-peers.default.svc,store-peers.default.svc.cluster.local,*.store-peers.default,*.store-peers.default.svc,*.store-peers.default.svc.cluster.local,localhost,127.0.0.1,::1,$(KUBERAFT_POD_IP)
