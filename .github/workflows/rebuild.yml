# Rebuilds the images of the latest release, so that they get the security fixes of PostgreSQL, Debian and Go.
name: rebuild

on:
  schedule:
    - cron: "43 5 * * 5" # PostgreSQL publishes its minor releases on Thursdays
  workflow_dispatch:

permissions:
  contents: read

jobs:
  dispatch:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    permissions:
      contents: read
      actions: write
    steps:
      # A run of its own on the tag, so that the attestations name the release's commit.
      - name: Run images.yml on the latest release or, before the first one, on the latest release candidate
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          tag=$(gh release list --exclude-drafts --json tagName,isLatest \
            --jq '(map(select(.isLatest)) + .)[0].tagName // empty')
          if [ -z "$tag" ]; then
            echo "no release has been published"
            exit
          fi
          gh workflow run images.yml --ref "$tag"
