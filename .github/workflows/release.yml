# Publishes a release for a tag such as v1.0.0-rc.1: the artifacts of "./build release", the images and the chart.
# The packages and images get attestations of their provenance, which doc/getting-started/install_by_hand.md verifies.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/scheduled.yml

  images:
    needs: test
    uses: ./.github/workflows/images.yml
    permissions:
      contents: read
      packages: write
      id-token: write
      attestations: write

  publish:
    needs: images
    runs-on: ubuntu-latest
    timeout-minutes: 60
    permissions:
      contents: write
      packages: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
          cache: false
      - run: sudo apt-get update -q && sudo apt-get install -y -q gcc-aarch64-linux-gnu libc6-dev-arm64-cross
      - run: ./build release
        env:
          GOTOOLCHAIN: auto # lets ./build select the newest patch release of Go
      - uses: actions/attest-build-provenance@v3
        with:
          subject-path: bin/packages/*
      - name: Publish the chart, with the released image as its default
        env:
          TOKEN: ${{ github.token }}
        run: |
          registry=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}
          sed -i "s|^  repository: stolon-kubernetes|  repository: $registry/stolon-kubernetes|; s|^  tag: pg18|  tag: $GITHUB_REF_NAME-pg18|" \
            examples/kubernetes/chart/values.yaml
          helm package examples/kubernetes/chart --version "${GITHUB_REF_NAME#v}" --app-version "$GITHUB_REF_NAME"
          echo "$TOKEN" | helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          helm push "stolon-${GITHUB_REF_NAME#v}.tgz" "oci://$registry/charts"
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          gh release create "$GITHUB_REF_NAME" --draft --prerelease="$PRERELEASE" --verify-tag \
            --notes "See CHANGELOG.md." bin/packages/*
