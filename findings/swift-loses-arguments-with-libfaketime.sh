#!/usr/bin/env bash
# A Swift program has no command-line arguments at all if libfaketime is loaded with LD_PRELOAD. C programs keep theirs.
#
# Seen with Swift 6.3.1 and libfaketime 0.9.10-2.1 on Debian 12:
#
#   plain: ["./program", "a"]
#   Swift with libfaketime: []
#   C with libfaketime: a
#
# A program that uses swift-argument-parser then only prints its help. The command `faketime` does not have this effect, so the test of the
# dashboard uses it instead. The script fails if the behaviour has changed.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libfaketime=0.9.10-2.1 2>/dev/null
dpkg-deb --extract libfaketime_*.deb .
swift --version 2>&1 | sed -n 1p
echo 'print(CommandLine.arguments)' >program.swift
swiftc program.swift
library=$(echo "$PWD"/usr/lib/*/faketime/libfaketime.so.1)
{
    echo "plain: $(./program a)"
    echo "Swift with libfaketime: $(LD_PRELOAD=$library FAKETIME=+1h ./program a)"
    echo "C with libfaketime: $(LD_PRELOAD=$library FAKETIME=+1h /bin/echo a)"
} | tee output
printf '%s\n' 'plain: ["./program", "a"]' 'Swift with libfaketime: []' 'C with libfaketime: a' | diff - output
