#!/usr/bin/env bash
# Swift 6.3.1 does not apply a result builder in a closure with one expression, if the method's receiver gets its type from a
# parameter pack whose argument is written as `.member`. The same call compiles if that argument names its type.
# Output seen: "cannot convert value of type 'Int' to closure result type 'String'". Needs only the Swift compiler.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
swiftc --version 2>&1 | grep -F 'version 6.3.1'

check() {
    cat >"$work/main.swift" <<SWIFT
@resultBuilder enum Text { static func buildBlock(_ number: Int) -> String { "" } }
struct Page { func write(@Text _ text: () -> String) {} }
protocol Key { associatedtype Value }
struct PageKey: Key { typealias Value = Page }
extension Key where Self == PageKey { static var page: Self { PageKey() } }
func use<each K: Key>(_ key: repeat each K, body: (repeat (each K).Value) -> Void) {}
use($1) { page in page.write { Int.max } }
SWIFT
    swiftc -typecheck -diagnostic-style=llvm "$work/main.swift" 2>&1
}
check PageKey.page
echo "with 'PageKey.page', the call compiles; with '.page':"
(check .page || true) | grep -o "cannot convert value of type 'Int' to closure result type 'String'"
