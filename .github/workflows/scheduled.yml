# The nightly tests, and all tests before a release. The jobs and their seeds are defined in tests/ci/jobs.sh.
name: scheduled

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
    inputs:
      tier:
        description: which jobs to run
        type: choice
        options: [nightly, release]
  workflow_call:
    inputs:
      tier:
        type: string
        default: release

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-latest
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        env:
          TIER: ${{ inputs.tier || 'nightly' }}
        run: echo "jobs=$(./test scheduled "$TIER")" >>"$GITHUB_OUTPUT"

  test:
    needs: list
    runs-on: ubuntu-latest
    # The scripts fetch packages from Debian. Some suites create namespaces or start a Docker engine, whose
    # storage can't be on the container's overlay file system. The same holds for the data of the benchmark.
    container:
      image: golang:1.27-bookworm
      options: --init --privileged --volume /var/lib/docker --volume /var/tmp
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(needs.list.outputs.jobs) }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the job "formats" builds the last release
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: ./test scheduled ${{ matrix.job }}
      - name: Upload the logs of failed tests, and the inputs of failed fuzz targets
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.job }}
          path: |
            /tmp/stolon-*
            internal/**/testdata/fuzz
          if-no-files-found: ignore
