# Builds and publishes the images of the tag on which it runs, with the newest patch release of Go and the current
# packages of Debian and PostgreSQL. release.yml calls it, and rebuild.yml runs it again each week.
# Each image also gets a tag with the date, which later weeks don't move.
# The tags of a version of PostgreSQL with which no suite runs a cluster contain "-untested".
name: images

on:
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  images:
    if: github.ref_type == 'tag'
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
          case $PGVERSION in 13 | 15 | 17 | 18) ;; *) tag+=-untested ;; esac
          echo "$TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          docker buildx build --pull --push --platform linux/amd64,linux/arm64 --target "$TARGET" \
            --build-arg PGVERSION --build-arg PGDG_ONLY=yes --build-arg VERSION="$GITHUB_REF_NAME" \
            --metadata-file "$RUNNER_TEMP/image.json" --tag "$name:$tag" --tag "$name:$tag-$(date -u +%Y%m%d)" .
          digest=$(jq -er '."containerimage.digest"' "$RUNNER_TEMP/image.json")
          printf 'name=%s\ndigest=%s\n' "$name" "$digest" >>"$GITHUB_OUTPUT"
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
          push-to-registry: true
