# Runs tiers of tests/suites, with one job for each suite.
name: suites
on:
  workflow_call:
    inputs:
      selection:
        description: Arguments of scripts/test that select suites
        type: string
        required: true
permissions:
  contents: read
jobs:
  table:
    runs-on: ubuntu-24.04
    outputs:
      matrix: ${{ steps.table.outputs.matrix }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - id: table
        env:
          SELECTION: ${{ inputs.selection }}
        run: |
          read -ra selection <<<"$SELECTION"
          # The suites that a hosted runner cannot run are named on the run's page.
          matrix=$(scripts/test "${selection[@]}" --matrix 2> >(tee -a "$GITHUB_STEP_SUMMARY" >&2))
          echo "matrix=$matrix" >>"$GITHUB_OUTPUT"
  suite:
    name: ${{ matrix.suite }}
    needs: table
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix: ${{ fromJSON(needs.table.outputs.matrix) }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: 0
      - if: matrix.suite == 'etcd-mixin'
        name: Check out the version of etcd that the tests compare with
        run: |
          version=$(sed -n 's|.*go\.etcd\.io/etcd/server/v3 \(v[^ ]*\).*|\1|p' bench/etcd/go.mod)
          git clone --depth 1 --branch "$version" https://github.com/etcd-io/etcd "$RUNNER_TEMP/etcd"
          echo "ETCD_SOURCE=$RUNNER_TEMP/etcd" >>"$GITHUB_ENV"
      - uses: ./.github/actions/rust
      - uses: Swatinem/rust-cache@6323deb102c322ba6fcbdcafc7e3dddab59af2b6 # v2.9.2
        with:
          shared-key: ${{ matrix.cache }}
      # Go fetches the version that a go.mod names by itself.
      - uses: actions/setup-python@e797f83bcb11b83ae66e0230d6156d7c80228e7c # v6.0.0
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@2028fbc5c25fe9cf00d9f06a71cc4710d4507903 # v6.0.0
        with:
          node-version-file: ui/package.json
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: |
            ~/.cache/kuberaft/tools
            ~/.cache/kuberaft/released/kuberaft-*
          key: tools-${{ matrix.suite }}-${{ hashFiles('scripts/tool', 'bench/*/go.mod') }}
      # No test may skip here, and some need root: to mount a small disk, trace a node, or write for another user.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" scripts/test --only "$SUITE"
        env:
          SUITE: ${{ matrix.suite }}
          # What a job's time limit leaves after a release build without a cache.
          SIM_SEARCH_MINUTES: 45
      - name: Return root's files, for the caches and the upload
        if: always()
        run: sudo chown --recursive --from=root "$USER" "$HOME"
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        if: always()
        with:
          name: suite-${{ matrix.suite }}
          path: |
            target/suites/*.log
            target/page
