# A tag v1.2.3 becomes a release: programs with checksums, an image for amd64 and arm64, and the chart, all signed.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
env:
  IMAGE: ghcr.io/${{ github.repository }}
jobs:
  version:
    runs-on: ubuntu-24.04
    outputs:
      version: ${{ steps.version.outputs.version }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - id: version
        name: The tag, the package and the chart name one version
        run: |
          version=${GITHUB_REF_NAME#v}
          python3 - "$version" <<'PYTHON'
          import pathlib, sys, tomllib
          manifest = tomllib.loads(pathlib.Path("Cargo.toml").read_text())
          version = manifest["package"]["version"]
          if version == {"workspace": True}:
              version = manifest["workspace"]["package"]["version"]
          if version != sys.argv[1]:
              sys.exit(f"the tag names version {sys.argv[1]}, but Cargo.toml has {version}")
          PYTHON
          grep -qx "appVersion: \"\?$version\"\?" charts/kuberaft/Chart.yaml
          grep -q "^## \[$version\]" CHANGELOG.md
          echo "version=$version" >> "$GITHUB_OUTPUT"

  # Nothing is built or published unless the tagged commit passes both of these. The other long shards run every night.
  test:
    needs: version
    uses: ./.github/workflows/suites.yml
    with:
      selection: --ci
  image-and-upgrades:
    needs: version
    uses: ./.github/workflows/suites.yml
    with:
      selection: --only kube-dockerfile,helm-replay-all,upgrade-*

  programs:
    needs: [version, test, image-and-upgrades]
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, arch: amd64 }
          - { runner: ubuntu-24.04-arm, arch: arm64 }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: ./.github/actions/rust
      # A program needs the glibc that it was linked against. The runner's is too new for Debian 12 and RHEL 9, so the
      # runner's Rust toolchain runs in a rebuild of RHEL 9, which has glibc 2.34.
      - name: Build the program
        env:
          KUBERAFT_REVISION: ${{ github.sha }}
        run: |
          AUDITABLE=$(sed -n 's/^auditable=//p' scripts/build-for)
          export AUDITABLE
          rustup component add llvm-tools
          docker run --rm --volume "$PWD:/src" --workdir /src --volume "$(rustc --print sysroot):/opt/rust:ro" \
            --env AUDITABLE --env KUBERAFT_REVISION almalinux:9 bash -ec '
              dnf install --assumeyes diffutils findutils gcc make
              PATH=/opt/rust/bin:$PATH
              cargo install --debug --locked --root /usr/local "$AUDITABLE"
              scripts/pgo cargo auditable'
      - name: The program starts on Debian 12 and RHEL 9
        run: |
          scripts/check-glibc 2.34 target/pgo/dist/kuberaft
          for image in debian:12-slim almalinux:9; do
            docker run --rm --volume "$PWD/target/pgo/dist/kuberaft:/kuberaft:ro" "$image" /kuberaft --version
          done
      - name: Pack the program with its manual pages and its completions
        env:
          NAME: kuberaft-${{ needs.version.outputs.version }}-linux-${{ matrix.arch }}
        run: |
          mkdir -p "$NAME/man" "$NAME/completions"
          install --strip target/pgo/dist/kuberaft "$NAME/kuberaft"
          # Scanners read the list of crates from this section.
          objdump --section-headers --section=.dep-v0 "$NAME/kuberaft"
          ln -s kuberaft "$NAME/kubectl-kuberaft"
          "$NAME/kuberaft" man "$NAME/man"
          for shell in bash zsh fish; do "$NAME/kuberaft" completion "$shell" > "$NAME/completions/kuberaft.$shell"; done
          cp LICENSE README.md systemd/kuberaft.service "$NAME"
          tar --create --gzip --file "$NAME.tar.gz" --sort=name --owner=0 --group=0 --numeric-owner "$NAME"
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: program-${{ matrix.arch }}
          path: "*.tar.gz"

  image:
    needs: [version, programs]
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      packages: write
      id-token: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: program-*
          merge-multiple: true
      # Profile-guided optimization has to run the program, which a cross-compiling Dockerfile cannot.
      - name: Put the programs in place of the Dockerfile's build
        run: |
          for arch in amd64 arm64; do
            bin=programs/out/$arch/usr/local/bin
            mkdir -p "$bin"
            tar --extract --file kuberaft-*-linux-"$arch".tar.gz --directory "$bin" --strip-components=1 \
              --wildcards --no-wildcards-match-slash '*/kuberaft'
            ln -s kuberaft "$bin/etcd"
          done
      - uses: docker/setup-buildx-action@37fe631027851001ddb9b187196cc803df7f5f0e # v4.3.0
      - uses: docker/login-action@4907a6ddec9925e35a0a9e82d7399ccc52663121 # v4.1.0
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ secrets.GITHUB_TOKEN }}
      - id: build
        uses: docker/build-push-action@53b7df96c91f9c12dcc8a07bcb9ccacbed38856a # v7.3.0
        with:
          platforms: linux/amd64,linux/arm64
          push: true
          sbom: true
          provenance: mode=max
          tags: ${{ env.IMAGE }}:${{ needs.version.outputs.version }}
          build-contexts: build=programs
          build-args: |
            PREBUILT=true
            VERSION=${{ needs.version.outputs.version }}
            REVISION=${{ github.sha }}
      - uses: sigstore/cosign-installer@6f9f17788090df1f26f669e9d70d6ae9567deba6 # v4.1.2
      - run: cosign sign --yes "$IMAGE@$DIGEST"
        env:
          DIGEST: ${{ steps.build.outputs.digest }}
      - uses: azure/setup-helm@9bc31f4ebc9c6b171d7bfbaa5d006ae7abdb4310 # v5.0.1
      - name: Publish the chart next to the image
        env:
          VERSION: ${{ needs.version.outputs.version }}
        run: |
          helm registry login ghcr.io --username "${{ github.actor }}" --password "${{ secrets.GITHUB_TOKEN }}"
          helm package charts/kuberaft --version "$VERSION" --app-version "$VERSION"
          helm push "kuberaft-$VERSION.tgz" "oci://$IMAGE/charts" 2>&1 | tee pushed
          digest=$(sed -n 's/^Digest: //p' pushed)
          cosign sign --yes "$IMAGE/charts/kuberaft@$digest"

  release:
    needs: [version, programs, image]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      id-token: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: program-*
          merge-multiple: true
      - uses: sigstore/cosign-installer@6f9f17788090df1f26f669e9d70d6ae9567deba6 # v4.1.2
      # The image has an SBOM of its own. This one is for the programs.
      - uses: anchore/sbom-action/download-syft@e22c389904149dbc22b58101806040fa8d37a610 # v0.24.0
        id: syft
      - run: ${{ steps.syft.outputs.cmd }} scan file:Cargo.lock --source-name kuberaft --output spdx-json=kuberaft.spdx.json
      - name: Publish the programs with their checksums
        env:
          GH_TOKEN: ${{ github.token }}
          VERSION: ${{ needs.version.outputs.version }}
        run: |
          sha256sum kuberaft-*.tar.gz kuberaft.spdx.json > SHA256SUMS
          cosign sign-blob --yes --bundle SHA256SUMS.sigstore.json SHA256SUMS
          awk -v version="$VERSION" '/^## \[/ { shown = index($0, "[" version "]"); next } shown' CHANGELOG.md > notes.md
          gh release create "$GITHUB_REF_NAME" --title "$VERSION" --notes-file notes.md kuberaft-*.tar.gz kuberaft.spdx.json SHA256SUMS SHA256SUMS.sigstore.json
