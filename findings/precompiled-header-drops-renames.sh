#!/usr/bin/env bash
# Clang 21 of Swift 6.3.1: a precompiled header does not store `#pragma redefine_extname` for a function that the header
# does not declare. A file that uses the header then defines the function under its original name, without any message.
# With the same header included as text, the function gets its new name. BoringSSL adds its prefix with this pragma.
#
# Output seen: included as text: prefix_declared prefix_later
#              precompiled: later prefix_declared
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
clang=$(dirname "$(realpath "$(command -v swiftc)")")/clang
"$clang" --version | sed -n '1s/ (.*//p'
cat >names.h <<'END'
#pragma redefine_extname declared prefix_declared
#pragma redefine_extname later prefix_later
extern "C" void declared();
END
cat >code.cc <<'END'
extern "C" void later();
void declared() {}
void later() {}
END
symbols() { "$clang" -c "$@" code.cc -o code.o && nm --defined-only --just-symbols code.o | sort | xargs; }

"$clang" -x c++-header names.h -o names.pch
as_text=$(symbols -include names.h) precompiled=$(symbols -include-pch names.pch)
echo "included as text: $as_text"
echo "precompiled: $precompiled"
[ "$as_text" = "prefix_declared prefix_later" ] && [ "$precompiled" = "later prefix_declared" ] || { echo "the behaviour has changed"; exit 1; }
