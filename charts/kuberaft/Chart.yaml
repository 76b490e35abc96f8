apiVersion: v2
name: kuberaft
description: A Raft-replicated key-value store that runs itself on Kubernetes
type: application
version: 0.2.0
appVersion: 0.2.0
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
  artifacthub.io/containsSecurityUpdates: "true"
  artifacthub.io/images: |
    - name: kuberaft
      image: ghcr.io/kuberaft/kuberaft:0.2.0
  artifacthub.io/links: |
    - name: Kubernetes guide
      url: https://github.com/kuberaft/kuberaft/blob/main/docs/kubernetes.md
    - name: Backup, restore, recovery
      url: https://github.com/kuberaft/kuberaft/blob/main/docs/backup.md
    - name: Runbooks
      url: https://github.com/kuberaft/kuberaft/blob/main/docs/alerts.md
    - name: support
      url: https://github.com/kuberaft/kuberaft/issues
  artifacthub.io/changes: |
    - kind: added
      description: skipChecks overrides each of the chart's refusals
    - kind: fixed
      description: helm rollback works after backups or the archive were moved or turned off
    - kind: fixed
      description: A peer Secret whose CA was renewed with its key rolls out, and other changes that can work are accepted too
    - kind: fixed
      description: A user with the role view can plan an upgrade
    - kind: fixed
      description: The administrator of a namespace can upgrade from chart 0.1.2, and roll that upgrade back
