#!/usr/bin/env bash
# SwiftPM 6.3.1: if one trait enables two others, their -D options reach the compiler in a random order. The order is chosen whenever
# SwiftPM plans the build again, for example after a change of the environment. An unchanged package is then compiled again.
#
# Seen: both "-DAll -DOne -DTwo" and "-DAll -DTwo -DOne", and "Compiling Library" after the order changed.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
swift --version 2>&1 | grep 'Swift version 6.3.1'

mkdir -p Sources/Library
echo 'public let answer = 42' >Sources/Library/Library.swift
cat >Package.swift <<'END'
// swift-tools-version: 6.2
import PackageDescription
let package = Package(
    name: "library",
    traits: [.default(enabledTraits: ["All"]), .trait(name: "All", enabledTraits: ["One", "Two"]), "One", "Two"],
    targets: [.target(name: "Library")])
END

for attempt in {1..20}; do
    ATTEMPT=$attempt swift build >log 2>&1
    order=$(grep -oE -m 1 -- '-D(All|One|Two)' .build/debug.yaml | xargs)
    echo "build $attempt: $order"
    if [ "$order" != "${first:=$order}" ]; then grep 'Compiling Library' log; exit; fi
done
echo "the order no longer changes"
exit 1
