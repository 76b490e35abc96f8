changed:
  ConfigMap *-cluster:
    metadata.name:
      was: kv-kuberaft-cluster
      is: store-cluster
  NetworkPolicy *:
    metadata.name:
      was: kv-kuberaft
      is: store
  Pod *-test:
    metadata.name:
      was: kv-kuberaft-test
      is: store-test
    spec.initContainers[put].args[2]:
      was: http://kv-kuberaft:7001
      is: http://store:7001
    spec.initContainers[get].args[2]:
      was: http://kv-kuberaft:7001
      is: http://store:7001
    spec.containers[members].args[5]:
      was: http://kv-kuberaft:7001
      is: http://store:7001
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
      was: kv-kuberaft-peer
      is: store-peer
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
  Secret *-peer:
    metadata.name:
      was: kv-kuberaft-peer
      is: store-peer
  Service *:
    metadata.name:
      was: kv-kuberaft
      is: store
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
    spec.template.spec.containers[kuberaft].env[KUBERAFT_ALLOWED_HOSTS].value:
      was: kv-kuberaft.default,kv-kuberaft-peers.default,kv-kuberaft-leader.default,*.kv-kuberaft-peers,*.kv-kuberaft-peers.default
      is: store.default,store-peers.default,store-leader.default,*.store-peers,*.store-peers.default
    spec.template.spec.containers[kuberaft].env[KUBERAFT_SERVICE_ACCOUNT_AUDIENCE].value:
      was: kv-kuberaft.default
      is: store.default
    spec.template.spec.containers[kuberaft].env[KUBERAFT_KUBE_PEER_SECRET].value:
      was: kv-kuberaft-peer
      is: store-peer
