name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

defaults:
  run:
    shell: bash

permissions:
  contents: read

env:
  IMAGE_REGISTRY: ${{ vars.IMAGE_REGISTRY }}

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      - name: Check the repository variables
        run: test -n "${IMAGE_REGISTRY:?set this repository variable; see docs/internals/releasing.md}"
      - name: Check the tag against the version and the changelog
        run: |
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          grep -x "## ${GITHUB_REF_NAME#v} ([0-9-]*)" CHANGELOG.md
      - name: Upgrade the packages, since Debian removes the sources of superseded versions
        run: DEBIAN_FRONTEND=noninteractive apt-get -qq -y upgrade
      - run: cargo xtask prerequisites packaging gssapi arm64
      - run: cargo xtask dist --target x86_64 --target aarch64
      - name: Check that the sources of the bundled Debian packages are complete
        run: ls "target/dist/oxkeeper-${GITHUB_REF_NAME#v}-debian-sources-"{x86_64,aarch64}.tar
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          if-no-files-found: error
          path: |
            target/dist/*.tar*
            target/dist/*.deb
            target/dist/*.rpm

  # Separate from the build, so that no dependency's build script runs with write permissions.
  publish:
    needs: [ci, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: dist
      - name: Copy the manifests, with the name of the pushed image
        run: |
          image="$IMAGE_REGISTRY/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          for manifest in packaging/compose/compose.yaml packaging/kubernetes/oxkeeper.yaml; do
            copy="dist/${manifest##*/}"
            sed -E "s|^( *image: \"?)oxkeeper:[0-9.]+|\1$image|" "$manifest" > "$copy"
            grep -F "$image" "$copy"
          done
      - name: Package the chart, and write the checksums and notes
        run: |
          sed -i "s|^  repository: oxkeeper$|  repository: $IMAGE_REGISTRY/${GITHUB_REPOSITORY,,}|" packaging/helm/oxkeeper/values.yaml
          helm package packaging/helm/oxkeeper --destination dist
          (cd dist && sha256sum -- *) > SHA256SUMS
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { found = $2 == version; next } found' CHANGELOG.md |
            sed "s|](docs/|]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/docs/|g" > notes.md
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          skopeo login "$IMAGE_REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          for tag in "${GITHUB_REF_NAME#v}"{,-debug,-kerberos}; do
            skopeo copy --all "oci-archive:dist/oxkeeper-$tag-image.tar" "docker://$IMAGE_REGISTRY/${GITHUB_REPOSITORY,,}:$tag"
          done
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --notes-file notes.md dist/* SHA256SUMS
