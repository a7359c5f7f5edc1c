#!/usr/bin/env bash
# With the upcoming feature NonisolatedNonsendingByDefault, `@main` no longer finds an async `main` in a protocol extension.
#
# Seen with Swift 6.3.1 on Linux. The error asks for a function of the type `() async -> Void`, although there is one. A library that
# provides `main` to its users must mark it with `@concurrent`:
#
#   without the feature: accepted, with it: rejected, with it and @concurrent: accepted
#
# The script needs only a Swift toolchain. It fails if the behaviour has changed.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
swift --version 2>&1 | grep 'Swift version'

check() {
    echo "protocol Tool {}; extension Tool { $1 static func main() async {} }; @main struct Hello: Tool {}" >"$folder/Hello.swift"
    if swiftc -typecheck -swift-version 6 -parse-as-library "${@:2}" "$folder/Hello.swift" 2>"$folder/log"; then echo accepted
    elif grep -q 'must provide a main static function' "$folder/log"; then echo rejected
    fi
}
feature=(-enable-upcoming-feature NonisolatedNonsendingByDefault)
result="without the feature: $(check ''), with it: $(check '' "${feature[@]}"), with it and @concurrent: $(check @concurrent "${feature[@]}")"
echo "$result"
[ "$result" = "without the feature: accepted, with it: rejected, with it and @concurrent: accepted" ]
