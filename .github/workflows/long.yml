# Runs the long suites that a pull request affects. Each week, runs all tests, with new seeds.
name: Long suites

on:
  pull_request:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: long-${{ github.ref }}
  cancel-in-progress: true

jobs:
  choose:
    runs-on: ubuntu-latest
    outputs:
      targets: ${{ steps.choose.outputs.targets }}
      seed: ${{ steps.choose.outputs.seed }}
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          fetch-depth: 0
      - id: choose
        run: |
          if [ "$GITHUB_EVENT_NAME" = pull_request ]; then
            suites=$(Scripts/affected-suites "origin/$GITHUB_BASE_REF...HEAD") seed=1 others='[]'
          else
            suites=$(ls Tests/Long) seed=$(shuf -i 1000000-2000000000 -n 1) others='["test-all", "bench ONLY=holders"]'
          fi
          targets=$(jq -cn --arg suites "$suites" --argjson others "$others" '$others + ["test ONLY=" + ($suites | split("\n")[])]')
          printf '%s\n' "targets=$targets" "seed=$seed" | tee -a "$GITHUB_OUTPUT"

  test:
    needs: choose
    if: needs.choose.outputs.targets != '[]'
    strategy:
      fail-fast: false
      matrix:
        target: ${{ fromJSON(needs.choose.outputs.targets) }}
    runs-on: ubuntu-latest
    timeout-minutes: 180
    container:
      image: swift:6.3.1-bookworm
      # The tests start systemd in namespaces, and need an init process that reaps orphans.
      options: --privileged --init
    env:
      HOLDFAST_SEED: ${{ needs.choose.outputs.seed }}
      HOLDFAST_STRICT: "1"
      TARGET: ${{ matrix.target }}
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          # The suite upgrade builds the previous release.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - run: apt-get update && apt-get install -y --no-install-recommends curl make procps zstd
      # Kubernetes and pnpm come from conda-forge.
      - run: |
          curl --fail --location --output /usr/local/bin/micromamba \
            https://github.com/mamba-org/micromamba-releases/releases/download/2.4.0-1/micromamba-linux-64
          chmod +x /usr/local/bin/micromamba
      - run: echo "$TARGET" | xargs make
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: failure()
        with:
          name: logs-${{ matrix.target }}
          path: .build-logs
          include-hidden-files: true
