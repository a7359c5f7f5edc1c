#!/usr/bin/env bash
# On Linux, libdispatch turns the priority of a task into the nice value of a thread, and logs an error if that is not allowed.
#
# Seen with Swift 6.3.1. For root, a task with priority `.high` runs with a negative nice value. For any other user, `setpriority`
# fails, and libdispatch reports this with syslog(3), so the line appears in the journal of a healthy service. LIBDISPATCH_LOG
# redirects the line or turns it off:
#
#   root: nice -2
#   nobody: ... Failed to set thread priority for worker thread: pqc=0x... errno=13
#   nobody, LIBDISPATCH_LOG=NO: nice 0
#
# holdfastd turns the line off, and its unit allows `setpriority`. The script needs a Swift toolchain and root. It fails if the
# behaviour has changed.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
swift --version 2>&1 | grep 'Swift version'
cat >"$folder/main.swift" <<'SWIFT'
import Glibc

// Copy everything that is sent to syslog to standard error.
openlog(nil, LOG_PERROR, LOG_USER)
print("nice", await Task.detached(priority: .high) { nice(0) }.value)
SWIFT
swiftc "$folder/main.swift" -o "$folder/main"
chmod 755 "$folder" "$folder/main"
root=$("$folder/main" 2>&1)
user=$(setpriv --reuid nobody "$folder/main" 2>&1)
quiet=$(LIBDISPATCH_LOG=NO setpriv --reuid nobody "$folder/main" 2>&1)
printf '%s\n' "root: $root" "nobody: $user" "nobody, LIBDISPATCH_LOG=NO: $quiet"
[[ $root == 'nice -'* && $user == *'Failed to set thread priority'* && $quiet == 'nice 0' ]]
