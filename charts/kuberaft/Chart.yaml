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
    - kind: changed
      description: A new release has authentication, TLS and a continuous archive by default
    - kind: added
      description: Each entry of applications gets a user and a Secret in its own namespace
    - kind: removed
      description: Upgrades from a chart before 0.1.4. Upgrade to 0.1.4 first
