# Everything that must pass before a change is merged: scripts/test, as on a contributor's machine.
name: ci
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      # No test may skip here, and some need root: to mount a small disk, trace a node, or write for another user.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
        env:
          CARGO_TARGET_DIR: ${{ github.workspace }}/target
      - name: Return root's files, for the cache and the upload
        if: always()
        run: sudo chown --recursive --from=root "$USER" "$GITHUB_WORKSPACE" "$HOME/.cargo"
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: pictures-of-the-page
          path: target/page
          if-no-files-found: ignore
  # Nodes run only on Linux. The client commands must compile for macOS, too.
  macos:
    runs-on: macos-15
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - run: cargo check --locked
