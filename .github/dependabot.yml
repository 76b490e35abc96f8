# Actions are pinned by their commits, crates and npm packages by lock files, and images by tags or digests. This proposes the newer ones.
version: 2
updates:
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/*]
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]
  - package-ecosystem: cargo
    directories: [/, /fuzz, /tests/etcd/clients/rust]
    schedule:
      interval: weekly
    # Types of some dependencies are in the libraries' API, so a new major version needs a decision.
    versioning-strategy: lockfile-only
    allow:
      - dependency-type: all
    groups:
      crates:
        patterns: ["*"]
  - package-ecosystem: npm
    directories: [/ui, /tests/kubernetes/dashboard]
    schedule:
      interval: monthly
    groups:
      packages:
        patterns: ["*"]
  - package-ecosystem: docker
    directories: [/, /k8s/monitoring]
    schedule:
      interval: monthly
