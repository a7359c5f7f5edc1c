# This is a workflow of its own, so that a release does not wait for it.
name: macOS

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  build:
    runs-on: macos-26
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
      - run: |
          for library in DependencyEngine DependencyEngineTools DependencyEngineTesting; do
            swift build --disable-default-traits --target "$library"
          done
