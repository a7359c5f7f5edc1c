#!/usr/bin/env bash
# The children of a large task group take quadratic time to end, unless the oldest ones end first.
#
# The runtime keeps the children in a linked list, and searches it for each child that ends. This also applies to a discarding
# group, which servers use for their connections. Seen with Swift 6.3.1, in processor time for 10,000 children:
#
#   oldest first: 138 ms, newest first: 2166 ms
#
# So use unstructured tasks, or several groups, for tens of thousands of long-lived tasks.
#
# The script needs a Swift toolchain. It fails if the behaviour has changed.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cat >"$folder/main.swift" <<'SWIFT'
import Glibc

func milliseconds(newestFirst: Bool) async -> Int {
    let start = clock()
    let signals = (0..<10_000).map { _ in AsyncStream.makeStream(of: Void.self) }
    await withDiscardingTaskGroup { group in
        for signal in signals { group.addTask { for await _ in signal.stream {} } }
        try? await Task.sleep(for: .seconds(1))
        for signal in newestFirst ? signals.reversed() : signals { signal.continuation.finish() }
    }
    return (clock() - start) / 1_000
}

let oldest = await milliseconds(newestFirst: false)
let newest = await milliseconds(newestFirst: true)
print("oldest first: \(oldest) ms, newest first: \(newest) ms")
exit(newest > 3 * oldest ? 0 : 1)
SWIFT
swiftc --version 2>&1 | sed -n 1p
swiftc -O "$folder/main.swift" -o "$folder/main"
"$folder/main"
