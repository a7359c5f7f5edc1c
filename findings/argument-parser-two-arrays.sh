#!/usr/bin/env bash
# A command of the form `tool NAME... -- COMMAND...` works in a release build, but is rejected in a debug build.
#
# Seen with swift-argument-parser 1.8.2. The parser supports an ordinary array of arguments together with a `.postTerminator`
# array. But a check that runs only in debug builds rejects every argument after an array:
#
#   release: ["a", "b"] ["echo", "c"]
#   debug: - Can't have a positional argument `command` following an array of
#
# For this reason, `holdfast lease run` has one array and splits it. The script fails if the behaviour has changed.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
mkdir Sources
cat >Package.swift <<'SWIFT'
// swift-tools-version: 6.0
import PackageDescription

let package = Package(
    name: "tool",
    dependencies: [.package(url: "https://github.com/apple/swift-argument-parser", exact: "1.8.2")],
    targets: [.executableTarget(name: "tool", dependencies: [.product(name: "ArgumentParser", package: "swift-argument-parser")])]
)
SWIFT
cat >Sources/Tool.swift <<'SWIFT'
import ArgumentParser

@main
struct Tool: ParsableCommand {
    @Argument var names: [String]
    @Argument(parsing: .postTerminator) var command: [String]

    func run() { print(self.names, self.command) }
}
SWIFT
echo "swift-argument-parser 1.8.2"
for configuration in release debug; do swift build --quiet -c $configuration --product tool; done
release=$(.build/release/tool a b -- echo c)
debug=$({ .build/debug/tool a b -- echo c 2>&1 || true; } | grep "Can't have")
printf 'release: %s\ndebug: %s\n' "$release" "$debug"
[ "$release" = '["a", "b"] ["echo", "c"]' ]
