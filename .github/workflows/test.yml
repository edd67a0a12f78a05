# The checks of each pull request. ./test installs or builds the tools that it needs.
name: test

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-latest
    # The scripts fetch packages from Debian. Chaos needs network and mount namespaces.
    container:
      image: golang:1.27-bookworm
      options: --init --privileged
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
      - name: Upload the logs of failed tests
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          path: /tmp/stolon-*
          if-no-files-found: ignore
