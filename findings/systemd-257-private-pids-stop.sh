#!/usr/bin/env bash
# With PrivatePIDs=yes, systemd 257 (Debian 13) often logs at a start that the main process "is not our child". It then does not wait
# for that process at the stop, so with KillMode=mixed, SIGKILL follows SIGTERM at once. systemd 262 always waits.
# Seen with 257.13: "PrivatePIDs=no: 50 of 50 stops were orderly" and "PrivatePIDs=yes: 5 of 50 stops were orderly". The second count varies.
#
# Needs root and mmdebstrap. An argument names an existing installation of Debian 13 with systemd.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=${1:-$work/root}
[ -d "$root" ] || mmdebstrap --quiet --variant=apt --include=systemd trixie "$root"
install -D /dev/stdin "$work/test/steps" <<'END'
#!/bin/bash
systemctl --version | head -n 1
echo 'trap "sleep 0.1; echo >>/stopped; exit" TERM; touch /started; sleep 100 & wait' >/script
for value in no yes; do
    printf '%s\n' [Unit] StartLimitIntervalSec=0 [Service] KillMode=mixed PrivatePIDs=$value 'ExecStart=sh /script' >/etc/systemd/system/sample.service
    systemctl daemon-reload
    : >/stopped
    for _ in {1..50}; do
        systemctl start sample
        until rm /started 2>/dev/null; do sleep 0.01; done
        systemctl stop sample
    done
    echo "PrivatePIDs=$value: $(wc -l </stopped) of 50 stops were orderly"
done
END
HOLDFAST_TEST_ROOT=$root "$(dirname "$0")/../Tests/Programs/with-systemd" "$work/test"
cat "$work/test/output"
for expected in 'systemd 257 ' 'PrivatePIDs=no: 50 of' 'PrivatePIDs=yes: [1-4]?[0-9] of'; do
    grep -qE "^$expected" "$work/test/output" || { echo "the behaviour has changed: expected $expected"; exit 1; }
done
