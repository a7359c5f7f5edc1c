import HoldfastTestSupport
import Testing

@testable import Harness

/// Tests the library `Systemd`, and the behaviour of systemd that it depends on. `make test ONLY=debian` runs these
/// tests with several versions of systemd.
@Suite(.slow, .serialized, .enabled("needs root and namespaces") { await canCreateNamespaces() })
struct SystemdLibraryTests {
    /// Runs a script with two additional shell functions. `start` runs the program `SystemdProcess` as a service with
    /// further settings, and `send` sends a command to that program.
    private func run(_ script: String) async throws {
        let functions = #"""
            dpkg-deb --extract holdfast.deb /package
            mkfifo commands
            exec 3<>commands
            printf '%s\n' [Service] Type=notify ExecStart=/test/HoldfastSystemdProcess StandardInput=file:/test/commands \
                StandardOutput=append:/test/answer Environment=LD_LIBRARY_PATH=/package/usr/lib/holdfast >/etc/systemd/system/probe.service
            start() { systemctl stop probe; override probe "$@"; systemctl start --no-block probe; }
            send() { : >answer; echo "$*" >&3; await grep -qx done answer; sed '$d' answer; }
            """#
        try await Container.run("\(functions)\n\(script)", with: ["HoldfastSystemdProcess"])
    }

    @Test("the notifier avoids the messages that systemd ignores, ends a failed reload, and controls the time-outs")
    func notifications() async throws {
        try await self.run(
            #"""
            # Like the static program, this process cannot load libsystemd, so it does not find its unit.
            start TimeoutStopSec=100ms InaccessiblePaths=$(realpath /lib/*/libsystemd.so.0)
            [ $(send unit)-$(send watchdog)-$(send flush) = none-none-true ]
            long=$(printf %4096s | tr ' ' x)
            send raw READY=1 STATUS=$long
            send raw READY=1 BARRIER=1
            [ $(show ActiveState probe) = activating ]
            send ready $long
            [ $(show ActiveState probe) = active ]
            [ $(show StatusText probe) = ${long::2000} ]
            send raw RELOADING=1 ERRNO=22
            [ $(show ActiveState probe) = reloading ]
            send reload
            [ $(show ActiveState probe) = active ]
            echo stopping >&3
            await '[ $(show Result probe) = timeout -a $(show SubState probe) = failed ]'
            start WatchdogSec=2
            printf 'ready\nextend\n' >&3
            await systemctl is-active probe
            # This unit starts later with the same watchdog, but does not extend it.
            systemd-run --unit later --property WatchdogSec=2 sleep infinity
            await systemctl is-failed -q later
            systemctl is-active probe
            [ $(send watchdog) = 2 ]
            start WatchdogSec=600 Environment=WATCHDOG_PID=1
            [ $(send watchdog) = none ]
            """#
        )
    }

    @Test("a service finds its unit, sockets, stored descriptors and credentials, which a reload does not renew")
    func descriptors() async throws {
        try await self.run(
            #"""
            printf old >secret
            printf '%s\n' [Socket] ListenStream=80 FileDescriptorName=web >/etc/systemd/system/probe.socket
            systemctl start probe.socket
            start FileDescriptorStoreMax=9 LoadCredential=key:/test/secret ExecReload=true Restart=always
            send ready
            [ $(send unit) = probe.service -a "$(send named web)" = '[true]' ]
            longest=$(printf %255s | tr ' ' x)
            for name in a b $longest; do send store $name; done
            for name in a:b ${longest}x ''; do send store $name | grep invalid; done
            send remove b
            printf new >secret
            systemctl reload probe
            [ $(send credential key) = old ]
            send credential ../probe.service/key | grep LoadCredential
            kill -9 $(show MainPID probe)
            await '[ $(show NRestarts probe) = 1 ]'
            [ $(send passed) = web,$longest,a -a $(send credential key) = new ]
            """#
        )
    }

    @Test("the journal is read by field, cursor and time, and followed from its end across a rotation")
    func reading() async throws {
        try await self.run(
            #"""
            entry() { printf '%s\n' MESSAGE="$@" | logger --journald; journalctl --sync; }
            messages() { send "$@" | cut -d ' ' -f 1,2 | xargs; }
            start
            entry a COLOUR=red COLOUR=green COLOUR=red
            entry b COLOUR=blue
            entry c COLOUR=blue SIZE=1
            [ "$(messages read)" = 'a green,red c blue' ]
            send read >entries
            [ "$(messages after $(head -n 1 entries | cut -d ' ' -f 3))" = 'c blue' ]
            [ "$(messages since $(tail -n 1 entries | cut -d ' ' -f 4))" = 'c blue' ]
            [ -z "$(messages after $(tail -n 1 entries | cut -d ' ' -f 3))" ]
            send after nonsense | grep 'use the cursor'
            send follow
            await 'entry new COLOUR=red; grep ^new answer'
            journalctl --rotate
            entry rotated COLOUR=red
            await grep ^rotated answer
            fails 1 grep '^[ac] ' answer
            send cancel | grep CancellationError
            """#
        )
    }

    @Test("messages stay text, a blocked journal does not block the caller, and each line is written or counted")
    func writing() async throws {
        try await self.run(
            #"""
            start LogRateLimitIntervalSec=1ms
            printf 'MESSAGE=a\rb\e[1m\nRAW=1' | logger --journald
            logged '"MESSAGE":.97,13' RAW=1 -o json
            send log $'a\rb\e[1m'
            logged '"MESSAGE":"a..rb' -t probe -o json
            journald=$(show MainPID systemd-journald)
            kill -STOP $journald
            dropped=$(send flood)
            kill -CONT $journald
            [ $dropped -le $((20000 - 8192)) ]
            # If the writer's thread wakes up late, it reports the dropped lines in two parts.
            reported() { journalctl -o cat | awk '/log lines were dropped/ { sum += $1 } END { print sum + 0 }'; }
            await '[ $(reported) = $dropped ]'
            await '[ $(journalctl -o cat MESSAGE=flood | wc -l) = $((20000 - dropped)) ]'
            rm /run/systemd/journal/socket
            echo 'MESSAGE=libsystemd reports success' | logger --journald
            echo log without socket >&3
            await grep "'without socket'" answer
            """#
        )
    }
}
