#!/usr/bin/env bash
# Foundation leaks 4 kB each time it reads an empty file, so a service that polls such a file each second loses 350 MB a day.
#
# A file with one byte does not leak, and neither does FileHandle. Seen with Swift 6.3.1, as the growth after 10,000 reads:
#
#   Data(contentsOf:), one byte: 0 MiB
#   Data(contentsOf:), empty: 39 MiB
#   String(contentsOf:), empty: 39 MiB
#   FileManager.contents(atPath:), empty: 39 MiB
#   FileHandle.readToEnd(), empty: 0 MiB
#
# The script needs a Swift toolchain. It fails if the behaviour has changed.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
touch empty
echo >one-byte
cat >main.swift <<'SWIFT'
import Foundation

func peakKilobytes() -> Int {
    var usage = rusage()
    getrusage(RUSAGE_SELF.rawValue, &usage)
    return usage.ru_maxrss
}

func check(_ title: String, leaks: Bool, _ read: () throws -> Any?) throws {
    _ = try read()
    let before = peakKilobytes()
    for _ in 0..<10_000 { _ = try read() }
    let growth = (peakKilobytes() - before) / 1_024
    print("\(title): \(growth) MiB")
    if (growth > 20) != leaks { exit(1) }
}

let empty = URL(filePath: "empty")
try check("Data(contentsOf:), one byte", leaks: false) { try Data(contentsOf: URL(filePath: "one-byte")) }
try check("Data(contentsOf:), empty", leaks: true) { try Data(contentsOf: empty) }
try check("String(contentsOf:), empty", leaks: true) { try String(contentsOf: empty, encoding: .utf8) }
try check("FileManager.contents(atPath:), empty", leaks: true) { FileManager.default.contents(atPath: "empty") }
try check("FileHandle.readToEnd(), empty", leaks: false) { try FileHandle(forReadingFrom: empty).readToEnd() }
SWIFT
swiftc --version 2>&1 | sed -n 1p
swiftc main.swift -o main
./main
