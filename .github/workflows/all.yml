# The long suites: race detector, simulator, all scenarios, Consul and a second version of PostgreSQL.
name: all

on:
  push:
    branches: [main]
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  all:
    runs-on: ubuntu-latest
    # The scripts fetch packages from Debian. The fault tests need network and mount namespaces.
    container:
      image: golang:1.26-bookworm
      options: --init --privileged
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: ./test all
      - name: Upload the logs of failed scenarios
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          path: /tmp/stolon-test-logs.*
          if-no-files-found: ignore
