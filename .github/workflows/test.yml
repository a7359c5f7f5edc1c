name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: test-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: swift:6.3.1-bookworm
      # The tests start systemd in namespaces, and need an init process that reaps orphans.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - run: apt-get update && apt-get install -y --no-install-recommends make procps zstd
      # A cache cannot be updated, so a new one is saved only when the manifest or this file (and thus the image)
      # changes.
      - uses: actions/cache@v4
        with:
          path: .build
          key: build-${{ runner.arch }}-${{ hashFiles('Package.swift', '.github/workflows/test.yml') }}
      - run: .ci/run
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs
          path: .build-logs
          include-hidden-files: true

  # What a user runs, on other systems. Warnings are not errors here.
  other-systems:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {runner: ubuntu-latest, image: "swift:latest"}
          - {runner: ubuntu-latest, image: "swift:6.2-jammy"}
          - {runner: ubuntu-24.04-arm, image: "swift:6.3.1-bookworm"}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    container:
      image: ${{ matrix.image }}
      options: --init
    steps:
      - uses: actions/checkout@v4
      - run: apt-get update && apt-get install -y --no-install-recommends make
      - run: make test
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-${{ strategy.job-index }}
          path: .build-logs
          include-hidden-files: true

  tools:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container: swift:6.3.1-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: apt-get update && apt-get install -y --no-install-recommends make
      - run: HOLDFAST_STRICT=1 make test ONLY=tools
