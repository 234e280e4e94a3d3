# What runs here runs on any machine: each step is a target of the Makefile.
name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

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
          fetch-depth: 0 # tests and lint read earlier commits
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: "1.26"
          check-latest: true # govulncheck reports what the image's older patch release lacks
          cache-dependency-path: "**/go.sum"

      # Each step runs, so that one failure does not hide another.
      - run: make lint
      - run: make unit
        if: ${{ !cancelled() }}
      - run: make fuzz
        if: ${{ !cancelled() }}
      - run: make cross
        if: ${{ !cancelled() }}
      # The servers run in Docker, which macOS runners lack. Ubuntu's have it, and PostgreSQL.
      - run: make ubuntu prometheus
        if: ${{ !cancelled() && runner.os == 'Linux' }}
      - run: make test-all
        if: ${{ !cancelled() && runner.os == 'Linux' }}
