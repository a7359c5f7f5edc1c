#!/usr/bin/env bash
# Swift 6.3.1 on Linux, native build system: with --disable-index-store, SwiftPM cannot build the tests of a package, even if they use only
# Swift Testing and XCTest is disabled. It still searches the index for XCTest cases. If an earlier build has left an index,
# the same command succeeds until a test file is added.
#
# Output seen: error: Failed opening '…/index/store/v5/units/Second.swift.o-…': No such file or directory
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
swift --version 2>&1 | sed -n 1p
mkdir -p Tests/SampleTests
cat >Package.swift <<'END'
// swift-tools-version: 6.2
import PackageDescription
let package = Package(name: "sample", targets: [.testTarget(name: "SampleTests")])
END
echo 'import Testing; @Test func first() {}' >Tests/SampleTests/First.swift
build() { swift build --build-system native --build-tests --disable-xctest "$@" >log 2>&1; }

build
build --disable-index-store
echo "without the index, after a build with it: succeeds"
echo 'import Testing; @Test func second() {}' >Tests/SampleTests/Second.swift
if build --disable-index-store; then echo "the behaviour has changed: the build succeeds with a new test file"; exit 1; fi
echo "without the index, with a new test file: $(grep -m 1 error log)"
grep -q 'Failed opening.*index/store' log
