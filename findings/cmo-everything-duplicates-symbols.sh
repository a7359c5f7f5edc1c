#!/usr/bin/env bash
# Two modules that are compiled with -enable-cmo-everything cannot be linked if both use the same code from the standard library.
#
# Seen with Swift 6.3.1. The option lets other modules specialize `package` declarations. But it also turns the module's copies of
# functions from the standard library into strong, global symbols:
#
#   one module with the option: links
#   two modules with the option: multiple definition
#
# Holdfast uses the option for only one module. The script needs a Swift toolchain. It fails if the behaviour has changed.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
swift --version 2>&1 | grep 'Swift version'
echo 'package func text(_ bytes: some Collection<UInt8>) -> String { String(decoding: bytes, as: UTF8.self) }' >text.swift
compile() { swiftc -O -wmo -parse-as-library -package-name p -emit-module -c text.swift -o "$1.o" -module-name "$@"; }
link() { if swiftc -emit-library A.o B.o -o both.so 2>log; then echo links; else grep -o -m 1 'multiple definition' log; fi; }
compile A -enable-cmo-everything
compile B
one=$(link)
compile B -enable-cmo-everything
two=$(link)
printf '%s\n' "one module with the option: $one" "two modules with the option: $two"
[[ $one == links && $two == 'multiple definition' ]]
