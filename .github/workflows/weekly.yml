name: Long tests

on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        target: [faults, test-release, release, test ONLY=sanitized, test ONLY=fuzz, test ONLY=simulate, test ONLY=daemons,
                 test ONLY=upgrade, test ONLY=debian]
    runs-on: ubuntu-latest
    timeout-minutes: 180
    container:
      image: swift:6.3.1-bookworm
      # The tests start systemd in namespaces, and need an init process that reaps orphans.
      options: --privileged --init
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          # The step upgrade builds the previous release.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - run: apt-get update && apt-get install -y --no-install-recommends make procps
      - run: HOLDFAST_STRICT=1 make ${{ matrix.target }}
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: failure()
        with:
          name: logs-${{ matrix.target }}
          path: .build-logs
          include-hidden-files: true
