#!/usr/bin/env bash
# Swift 6.3.1: ThreadSanitizer reports a race for a generic class whose only variable is protected by a pthread mutex, if that
# variable is Void. The reported address is the start of the object, which other threads read without the lock.
# Seen: "Void: Swift access race", "Bool: no report". Needs only the toolchain.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
swiftc --version 2>&1 | sed -n 1p
cat >main.swift <<'END'
import Foundation

// `lock` guards `value`.
final class Box<Value>: @unchecked Sendable {
    var value: Value
    let lock = NSLock()

    init(_ value: Value) { self.value = value }

    func change(_ body: (inout Value) -> Void) {
        lock.lock()
        body(&value)
        lock.unlock()
    }
}

func run<Value>(_ box: Box<Value>) {
    for _ in 1...2 { Thread.detachNewThread { for _ in 1...100 { box.change { _ in usleep(1_000) } } } }
    sleep(2)
}

if CommandLine.arguments[1] == "Void" { run(Box(())) } else { run(Box(false)) }
END
swiftc -sanitize=thread main.swift -o program
for type in Void Bool; do
    ./program $type 2>report || true
    echo "$type: $(grep -om 1 'Swift access race' report || echo no report)"
done | tee result
[ "$(cat result)" = $'Void: Swift access race\nBool: no report' ]
