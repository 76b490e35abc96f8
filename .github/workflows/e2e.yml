# The chart on a real Kubernetes: the short selection of rows each night, all of them by hand.
name: e2e
on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
    inputs:
      rows:
        description: Rows to run; see tests/e2e/run --help
        default: --quick
permissions:
  contents: read
jobs:
  kind:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      # No row may skip here, and some need Helm 4 next to Helm 3.
      - run: for helm in helm helm4; do dirname "$(scripts/tool $helm)" >>"$GITHUB_PATH"; done
      - run: cargo build --locked --release
      # One for the control plane, three for the members.
      - run: scripts/kind --nodes 4 --no-install
      - name: tests/e2e/run
        env:
          KUBERAFT_E2E_IMAGE: localhost/kuberaft:kind
          KUBERAFT_E2E_BINARY: target/release/kuberaft
          ROWS: ${{ inputs.rows || '--quick' }}
        run: |
          read -ra rows <<< "$ROWS"
          tests/e2e/run "${rows[@]}"
