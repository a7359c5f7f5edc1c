#!/usr/bin/env bash
# Swift 6.3.1 on Linux: `DispatchSemaphore.wait(timeout:)` takes a `DispatchTime`, which is monotonic, but it gives the kernel a date
# on the wall clock. If that clock is set back during the wait, the wait lasts that much longer. `wait(wallTimeout:)` is the method from
# which one would expect this.
#
# Output seen: "sem_timedwait until 0.2 s after the wall clock's present time".
# The script needs only the toolchain, and does not change the clock. Holdfast uses MonotonicSemaphore instead.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
swift --version 2>&1 | grep -m 1 'Swift version'

cat >main.swift <<'END'
import Dispatch
_ = DispatchSemaphore(value: 0).wait(timeout: .now() + 0.2)
END
cat >report.c <<'END'
#define _GNU_SOURCE
#include <semaphore.h>
#include <stdio.h>
#include <time.h>
int sem_timedwait(sem_t *semaphore, const struct timespec *end) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    printf("sem_timedwait until %.1f s after the wall clock's present time\n", end->tv_sec - now.tv_sec + (end->tv_nsec - now.tv_nsec) / 1e9);
    return sem_clockwait(semaphore, CLOCK_REALTIME, end);
}
END
swiftc main.swift -o wait
clang -shared -fPIC report.c -o report.so
LD_PRELOAD=./report.so ./wait | grep 'until 0\.[0-2] s' || { echo "the behaviour has changed"; exit 1; }
