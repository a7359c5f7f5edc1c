#!/usr/bin/env bash
# Swift 6.3.1 on Linux: an `NSError` of any domain can be cast to `CocoaError`, and keeps its number. So a library's own
# error with the number 4 matches `catch CocoaError.fileNoSuchFile`. One would expect the cast to check the domain.
#
# Output seen: "an error of the domain Shop was caught as CocoaError.fileNoSuchFile".
# The script needs only the toolchain. Holdfast reads only the `userInfo` of such an error, and never its code.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
swift --version 2>&1 | grep -m 1 'Swift version'

cat >main.swift <<'END'
import Foundation
func order() throws { throw NSError(domain: "Shop", code: 4) }
do { try order() } catch CocoaError.fileNoSuchFile {
    print("an error of the domain Shop was caught as CocoaError.fileNoSuchFile")
} catch { print("it was not caught") }
END
swiftc main.swift -o order
./order | grep 'was caught as' || { echo "the behaviour has changed"; exit 1; }
