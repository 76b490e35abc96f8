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
      - uses: actions/checkout@v4
      - id: version
        name: The tag, the package and the chart name one version
        run: |
          version=${GITHUB_REF_NAME#v}
          grep -qx "version = \"$version\"" Cargo.toml
          grep -qx "appVersion: \"\?$version\"\?" charts/kuberaft/Chart.yaml
          grep -q "^## \[$version\]" CHANGELOG.md
          echo "version=$version" >> "$GITHUB_OUTPUT"

  programs:
    needs: version
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, arch: amd64 }
          - { runner: ubuntu-24.04-arm, arch: arm64 }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v4
      - name: Build the program, its manual pages and its completions
        env:
          KUBERAFT_REVISION: ${{ github.sha }}
          NAME: kuberaft-${{ needs.version.outputs.version }}-linux-${{ matrix.arch }}
        run: |
          # As in the Dockerfile: kernels for 64-bit Arm have pages of up to 64 KiB.
          if [ "$(uname -m)" = aarch64 ]; then export JEMALLOC_SYS_WITH_LG_PAGE=16; fi
          cargo build --locked --release
          mkdir -p "$NAME/man" "$NAME/completions"
          install --strip target/release/kuberaft "$NAME/kuberaft"
          ln -s kuberaft "$NAME/kubectl-kuberaft"
          "$NAME/kuberaft" man "$NAME/man"
          for shell in bash zsh fish; do "$NAME/kuberaft" completion "$shell" > "$NAME/completions/kuberaft.$shell"; done
          cp LICENSE README.md "$NAME"
          tar --create --gzip --file "$NAME.tar.gz" --sort=name --owner=0 --group=0 --numeric-owner "$NAME"
      - uses: actions/upload-artifact@v4
        with:
          name: program-${{ matrix.arch }}
          path: "*.tar.gz"

  image:
    needs: version
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      packages: write
      id-token: write
    steps:
      - uses: actions/checkout@v4
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ secrets.GITHUB_TOKEN }}
      - id: build
        uses: docker/build-push-action@v6
        with:
          platforms: linux/amd64,linux/arm64
          push: true
          sbom: true
          provenance: mode=max
          tags: ${{ env.IMAGE }}:${{ needs.version.outputs.version }}
          build-args: |
            VERSION=${{ needs.version.outputs.version }}
            REVISION=${{ github.sha }}
      - uses: sigstore/cosign-installer@v3
      - run: cosign sign --yes "$IMAGE@$DIGEST"
        env:
          DIGEST: ${{ steps.build.outputs.digest }}
      - uses: azure/setup-helm@v4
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
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          pattern: program-*
          merge-multiple: true
      - uses: sigstore/cosign-installer@v3
      # The image's own SBOM lists the packages of its base. This one lists the crates.
      - uses: anchore/sbom-action/download-syft@v0
        id: syft
      - run: ${{ steps.syft.outputs.cmd }} scan file:Cargo.lock --source-name kuberaft --output spdx-json=kuberaft.spdx.json
      - name: Publish the programs with their checksums
        env:
          GH_TOKEN: ${{ github.token }}
          VERSION: ${{ needs.version.outputs.version }}
        run: |
          sha256sum kuberaft-*.tar.gz kuberaft.spdx.json > SHA256SUMS
          cosign sign-blob --yes --bundle SHA256SUMS.sigstore.json SHA256SUMS
          awk -v version="$VERSION" '/^## \[/ { shown = index($0, "[" version "]") } shown' CHANGELOG.md > notes.md
          gh release create "$GITHUB_REF_NAME" --title "$VERSION" --notes-file notes.md kuberaft-*.tar.gz kuberaft.spdx.json SHA256SUMS SHA256SUMS.sigstore.json
