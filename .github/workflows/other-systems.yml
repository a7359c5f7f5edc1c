# This is a workflow of its own, so that a release does not wait for a compiler that can change at any time.
name: Other systems

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  # What a user runs, on other systems. Warnings are not errors here.
  other-systems:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {runner: ubuntu-latest, image: "swift:latest"}
          - {runner: ubuntu-latest, image: "swift:6.2.3-jammy"}
          - {runner: ubuntu-24.04-arm, image: "swift:6.3.1-bookworm"}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    container:
      image: ${{ matrix.image }}
      options: --init
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
      - run: apt-get update && apt-get install -y --no-install-recommends make
      - run: make test
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: failure()
        with:
          name: logs-${{ strategy.job-index }}
          path: .build-logs
          include-hidden-files: true
