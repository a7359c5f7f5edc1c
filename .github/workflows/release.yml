name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  # All other jobs use these versions, so the published programs contain the libraries that were tested.
  resolve:
    runs-on: ubuntu-latest
    container: swift:6.3.1-bookworm
    outputs:
      resolved: ${{ steps.resolve.outputs.resolved }}
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
      - id: resolve
        run: |
          resolved=$(Scripts/pinned-versions resolve)
          echo "resolved=$resolved" >>"$GITHUB_OUTPUT"

  test:
    needs: resolve
    uses: ./.github/workflows/test.yml
    with:
      resolved: ${{ needs.resolve.outputs.resolved }}

  check:
    needs: resolve
    uses: ./.github/workflows/release-checks.yml
    with:
      resolved: ${{ needs.resolve.outputs.resolved }}

  build:
    needs: resolve
    env:
      RESOLVED: ${{ needs.resolve.outputs.resolved }}
      DEBFULLNAME: ${{ vars.DEBFULLNAME }}
      DEBEMAIL: ${{ vars.DEBEMAIL }}
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      # Packages that are built on Debian 12 also work on Debian 13.
      image: swift:6.3.1-bookworm
      # mmdebstrap mounts file systems while it creates the image.
      options: --privileged --init
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
      - run: git config --global --add safe.directory "$PWD"
      - run: apt-get update && apt-get install -y --no-install-recommends make
      - run: Scripts/pinned-versions use
      - run: make release TAG="$GITHUB_REF_NAME"
      - run: Scripts/pinned-versions check
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: release
          path: release

  publish:
    needs: [test, check, build]
    runs-on: ubuntu-latest
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file CHANGELOG.md --prerelease=${{ contains(github.ref_name, '-') }} ./*
