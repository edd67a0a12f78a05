# Publishes a release for a tag such as v0.19.0: the artifacts of "./build release", the images and the chart.
# The packages and images get attestations of their provenance, which doc/getting-started/install.md verifies.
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
    runs-on: ubuntu-latest
    timeout-minutes: 120
    permissions:
      contents: read
      packages: write
      id-token: write
      attestations: write
    strategy:
      fail-fast: false
      matrix:
        target: [keeper, kubernetes]
        postgres: [13, 14, 15, 16, 17, 18]
        include:
          - {target: stolon, postgres: 18}
    steps:
      - uses: actions/checkout@v4
      - uses: docker/setup-qemu-action@v3
      - uses: docker/setup-buildx-action@v3
      - id: image
        env:
          TOKEN: ${{ github.token }}
          TARGET: ${{ matrix.target }}
          PGVERSION: ${{ matrix.postgres }}
        run: |
          name=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/stolon tag=$GITHUB_REF_NAME
          if [ "$TARGET" != stolon ]; then name+=-$TARGET tag+=-pg$PGVERSION; fi
          echo "$TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          docker buildx build --push --platform linux/amd64,linux/arm64 --target "$TARGET" \
            --build-arg PGVERSION --build-arg PGDG_ONLY=yes --build-arg VERSION="$GITHUB_REF_NAME" \
            --metadata-file "$RUNNER_TEMP/image.json" --tag "$name:$tag" .
          digest=$(jq -er '."containerimage.digest"' "$RUNNER_TEMP/image.json")
          printf 'name=%s\ndigest=%s\n' "$name" "$digest" >>"$GITHUB_OUTPUT"
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
          push-to-registry: true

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
      - run: ./build release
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
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." bin/packages/*
