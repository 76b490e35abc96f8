apiVersion: v2
name: kuberaft
description: A Raft-replicated key-value store that runs itself on Kubernetes
type: application
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.30.0-0"
home: https://github.com/kuberaft/kuberaft
icon: https://raw.githubusercontent.com/kuberaft/kuberaft/main/charts/kuberaft/icon.svg
sources:
  - https://github.com/kuberaft/kuberaft
keywords: [raft, consensus, key-value, etcd, distributed]
maintainers:
  - name: kuberaft
    url: https://github.com/kuberaft/kuberaft
annotations:
  artifacthub.io/license: Apache-2.0
  artifacthub.io/category: database
  artifacthub.io/operator: "false"
  artifacthub.io/prerelease: "true"
  artifacthub.io/containsSecurityUpdates: "false"
  artifacthub.io/images: |
    - name: kuberaft
      image: ghcr.io/kuberaft/kuberaft:0.1.0
  artifacthub.io/links: |
    - name: Kubernetes guide
      url: https://github.com/kuberaft/kuberaft/blob/main/docs/kubernetes.md
    - name: Backup, restore, recovery
      url: https://github.com/kuberaft/kuberaft/blob/main/docs/operations.md
    - name: Runbooks
      url: https://github.com/kuberaft/kuberaft/tree/main/docs/runbooks
    - name: support
      url: https://github.com/kuberaft/kuberaft/issues
  artifacthub.io/changes: |
    - kind: added
      description: A cluster that forms, scales and upgrades itself
    - kind: added
      description: Backups by a CronJob
    - kind: added
      description: A continuous archive, point-in-time restore, and encrypted backups
    - kind: added
      description: A hook that waits until an installation or upgrade is done
    - kind: added
      description: Following an etcd or another release, for a migration or as a standby
