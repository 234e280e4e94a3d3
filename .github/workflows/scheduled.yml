# These targets can fail without any change to the repository, or take long, so they do not run for a pull request.
#
# They are not in ci.yml, because GitHub disables a scheduled workflow after 60 days without activity, and because
# its concurrency group would let a scheduled run and a push cancel each other.
name: scheduled

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  REDLOCK_TEST_NO_SKIPS: 1 # a skipped test is a failure

jobs:
  make:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, macos-26]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: 0 # tests read earlier commits
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: stable # ci.yml tests the oldest supported version
          check-latest: true
          cache-dependency-path: "**/go.sum"

      # Each step runs, so that one failure does not hide another.
      - run: make simulate
      # The servers run in Docker, which macOS runners lack.
      - run: make -k newest
        if: ${{ !cancelled() && runner.os == 'Linux' }}
      - run: make controls
        if: ${{ !cancelled() && runner.os == 'Linux' }}
