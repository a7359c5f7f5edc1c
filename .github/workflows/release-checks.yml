name: Release checks

on:
  workflow_dispatch:
  workflow_call:
    inputs:
      resolved:
        description: The contents of Package.resolved
        type: string
        required: true

env:
  RESOLVED: ${{ inputs.resolved }}

permissions:
  contents: read

concurrency:
  group: release-checks-${{ github.workflow }}-${{ github.ref }}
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
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
      - run: git config --global --add safe.directory "$PWD"
      - run: apt-get update && apt-get install -y --no-install-recommends make procps zstd
      - run: Scripts/pinned-versions use
      - run: HOLDFAST_STRICT=1 make test-release
      - run: Scripts/pinned-versions check
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: failure()
        with:
          name: logs-of-release-checks
          path: .build-logs
          include-hidden-files: true
