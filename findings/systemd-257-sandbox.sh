#!/usr/bin/env bash
# systemd 257 (Debian 13) has two surprises for a sandboxed service:
#
# - With PrivatePIDs=yes, the service is process 1, but WATCHDOG_PID has its id outside the namespace. sd_watchdog_enabled(3) compares
#   the two, so the service believes that it has no watchdog, and systemd kills it. Seen: "process 1, watchdog for 41".
# - User=root together with a filter for system calls removes CAP_SETUID, which the same unit keeps without User=.
#   Seen: "User=root: refused" and "User=: 65534".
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
# Runs the script $1 in a unit with the other arguments as its settings.
run() {
    echo "$1" >/script
    printf '%s\n' [Service] Type=oneshot StandardOutput=append:/test/output 'ExecStart=sh /script' "${@:2}" >/etc/systemd/system/sample.service
    systemctl daemon-reload
    systemctl start sample
}
run 'echo "process $$, watchdog for $WATCHDOG_PID"; sleep 1' PrivatePIDs=yes WatchdogSec=60
for user in root ''; do
    run "echo User=$user: \$(setpriv --reuid 65534 id -u 2>/dev/null || echo refused)" User=$user NoNewPrivileges=yes SystemCallFilter=@system-service
done
END
HOLDFAST_TEST_ROOT=$root "$(dirname "$0")/../Tests/Programs/with-systemd" "$work/test"
cat "$work/test/output"
for expected in 'systemd 257 .*' 'process 1, watchdog for [0-9]{2,}' 'User=root: refused' 'User=: 65534'; do
    grep -qxE "$expected" "$work/test/output" || { echo "the behaviour has changed: expected $expected"; exit 1; }
done
