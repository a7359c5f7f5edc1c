name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  check:
    uses: ./.github/workflows/release-checks.yml

  build:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      # Packages that are built on Debian 12 also work on Debian 13.
      image: swift:6.3.1-bookworm
      # mmdebstrap mounts file systems while it creates the image.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD"
      - run: apt-get update && apt-get install -y --no-install-recommends make
      - run: make release TAG="$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v4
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
      - uses: actions/download-artifact@v4
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file NOTES.md --prerelease=${{ contains(github.ref_name, '-') }} ./*
