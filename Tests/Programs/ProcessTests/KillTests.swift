import Foundation
import HoldfastClient
import HoldfastTestSupport
import Testing

@testable import Harness

/// Tests that a program ends with its lease if its guard cannot see it, or cannot act.
@Suite(.slow, .serialized, .timeLimit(.minutes(5))) struct KillTests {
    /// The commands that run `server` under the lease `db`, with a stop timeout of 1 s.
    private static let supervisors = [
        "exec $VIA holdfast lease run db --for ${FOR:-1h} --stop-timeout 1s -- server",
        """
        echo "db: {command: server, lease: db, lease-duration: ${FOR:-1h}, stop-timeout: 1s}" >holdfast.yaml
        exec $VIA holdfast-agent --socket agent.socket
        """,
    ]

    /// A script that starts a daemon, and then runs `work main` as its child.
    private static let server = "echo $PPID >guard; setsid -f work daemon; work main; true"

    /// A script that starts a supervisor, and waits until its guard has found the daemon of `server`. The guard then
    /// has two sockets with the flag `O_ASYNC` for each of the two process groups.
    private static func start(_ supervisor: String) -> String {
        """
        ended() { ! ps -o stat= -p $(cat "$@" | paste -sd ,) | grep -v Z; }
        (\(supervisor)) &
        supervisor=$!
        trap 'kill -KILL $supervisor $parent $guard || true' EXIT
        await '[ -s main -a -s daemon ]'
        guard=$(cat guard)
        parent=$(echo $(ps -o ppid= -p $guard))
        await '[ $(grep -ls "^flags:.02020002" /proc/$guard/fdinfo/* | wc -l) -ge 4 ]'
        """
    }

    /// A script that suspends the supervisor with all its helpers. A parent that still ran would resume the guard.
    private static let suspension = """
        kill -STOP $supervisor $parent
        await '! ps -L -o stat= -p $supervisor,$parent | grep -v T'
        kill -STOP $guard
        """

    // MARK: The kernel's order

    @Test("the kernel kills a script and its daemon if the guard dies with its supervisor", arguments: Self.supervisors)
    func killedTogether(supervisor: String) async throws {
        try await Shell.with { shell throws in
            try shell.addProgram("server", Self.server)
            try await shell.expect(
                """
                \(Self.start(supervisor))
                \(Self.suspension)
                kill -KILL $guard $parent $supervisor || true
                await ended main daemon
                """
            )
        }
    }

    @Test(
        "the kernel spares a program whose lease is extended, and kills it if the guard misses the deadline",
        arguments: Self.supervisors
    )
    func suspendedTogether(supervisor: String) async throws {
        try await Shell.with { shell throws in
            try shell.addProgram("server", Self.server)
            try await shell.expect(
                """
                FOR=6s
                \(Self.start(supervisor))
                await '[ "$(ps -o etimes= -p $guard)" -ge 8 ]'
                \(Self.suspension)
                await holdfast lease claim db --holder next
                ended main daemon
                kill -CONT $supervisor $parent
                await "grep -q '^[^+].*the lease db was lost' output"
                """
            )
        }
    }

    @Test("in a terminal, the kernel kills the first process if the guard dies, and spares the group of lease run")
    func terminal() async throws {
        try await Shell.with { shell throws in
            let type = try shell.openTerminal()
            try shell.addProgram("server", "ps -o ppid= -p $PPID >run; echo $PPID >guard; exec work main")
            type("holdfast lease run db --for 1h -- server\n")
            try await shell.expect(
                """
                await '[ -s main ]'
                run=$(echo $(cat run))
                trap 'kill -KILL $run || true' EXIT
                kill -STOP $run
                await '! ps -L -o stat= -p $run | grep -v T'
                kill -KILL $(cat guard)
                await 'ps -o stat= -p $(cat main) | grep Z'
                kill -CONT $run
                await 'holdfast lease check db | grep free'
                """
            )
        }
    }

    // MARK: Failed reads

    @Test(
        "a guard that cannot search kills the processes that it knows, and keeps the lease for the others",
        arguments: Self.supervisors
    )
    func noDescriptors(supervisor: String) async throws {
        try await Shell.with { shell throws in
            try shell.addProgram("server", "\(Self.server); setsid -f work unknown; work rest")
            try await shell.expect(
                """
                \(Self.start(supervisor))
                prlimit --pid $guard --nofile=3:
                rm main
                await '[ -s unknown ]'
                kill $supervisor
                await ended daemon
                await "grep -q '^[^+].*does not show cannot be killed' output"
                holdfast lease check db | grep held
                prlimit --pid $guard --nofile=256:
                await 'holdfast lease check db | grep free'
                ended unknown
                """
            )
        }
    }

    /// Adds the program `hiding`, which runs a command with the `/proc` of a unit with `ProtectProc=invisible`. Also
    /// adds a `server` with two hidden processes that survive SIGTERM: `main` behind a shell, and its `daemon`.
    private func addHiddenServer(to shell: Shell) throws {
        try shell.addProgram(
            "hiding",
            """
            exec unshare --mount sh -c 'mount -t proc -o hidepid=invisible,gid=65534 proc /proc && exec "$@"' sh \\
                setpriv --bounding-set -sys_ptrace --inh-caps -sys_ptrace "$@"
            """
        )
        try shell.addProgram(
            "server",
            """
            python3 -c '
            import ctypes, os, pathlib, signal, time
            PR_SET_DUMPABLE = 4
            ctypes.CDLL(None).prctl(PR_SET_DUMPABLE, ctypes.c_long(0))
            file = pathlib.Path("main" if os.fork() else "daemon")
            if file.name == "daemon":
                os.setsid()
            signal.signal(signal.SIGTERM, lambda *_: file.with_suffix(".signalled").touch())
            file.write_text(f"{os.getpid()}\\n")
            while file.exists():
                time.sleep(0.05)'
            true
            """
        )
    }

    @Test(
        "a guard stops and kills the processes that /proc hides",
        .enabled("needs root and namespaces") { await canCreateNamespaces() },
        arguments: Self.supervisors
    )
    func hidden(supervisor: String) async throws {
        try await Shell.with { shell throws in
            try self.addHiddenServer(to: shell)
            let process = try shell.start("VIA=hiding\n\(supervisor)")
            let processes = [try await shell.process("main"), try await shell.process("daemon")]
            try await shell.expect("hiding test ! -e /proc/\(processes[0])")
            kill(process.processIdentifier, SIGTERM)
            try await eventually("the lease is released") { try await shell.holder() == nil }
            #expect(processes.allSatisfy { kill($0, 0) != 0 })
            try await shell.expect("test -e main.signalled")
        }
    }

    @Test(
        "a guard reports a hidden process whose id belongs to an outer PID namespace, and keeps the lease",
        .enabled("needs root and namespaces") { await canCreateNamespaces() },
        arguments: Self.supervisors
    )
    func hiddenInOuterNamespace(supervisor: String) async throws {
        try await Shell.with { shell throws in
            try self.addHiddenServer(to: shell)
            try shell.addProgram("init", #""$@" & until [ -s main -a -s daemon ]; do sleep 0.05; done; kill $!; wait"#)
            try shell.start("VIA='hiding unshare --pid --kill-child init'\n\(supervisor)")
            try await shell.waitForOutput("a process that /proc does not show cannot be killed")
            #expect(try await shell.holder() != nil)
            for file in ["main", "daemon"] { try shell.remove(file) }
            try await eventually("the lease is released") { try await shell.holder() == nil }
        }
    }

    // MARK: New privileges

    @Test(
        "without CAP_KILL, a leased or covered program and its probe gain no privileges, unless they are allowed to",
        .enabled("needs root that may gain privileges") {
            try getuid() == 0 && String(contentsOfFile: "/proc/self/status", encoding: .utf8).contains("NoNewPrivs:\t0")
        }
    )
    func newPrivileges() async throws {
        try await Shell.with { shell throws in
            try shell.addProgram("record", "awk '/NoNewPrivs/ { print $2 }' /proc/self/status >$1.new; mv $1.new $1")
            try shell.addProgram("server", "record $1; until [ -e $2 ]; do sleep 0.05; done")
            try await shell.expect(
                """
                weak='setpriv --bounding-set -kill,-setuid --inh-caps -kill,-setuid'
                holdfast lease run db -- record root
                $weak holdfast lease run db --probe 'record probe' -- server run probe
                $weak holdfast lease run db --probe 'record free-probe' --allow-new-privileges -- server free-run free-probe
                cat >holdfast.yaml <<END
                leased: {command: record leased; work main, lease: db}
                covered: {command: record covered, job: true, needs: leased}
                allowed: {command: record allowed, job: true, needs: leased, allow-new-privileges: true}
                other: {command: record other, job: true}
                END
                $weak holdfast-agent --socket agent.socket &
                trap "kill $!" EXIT
                await ls leased covered allowed other
                """
            )
            for name in ["run", "probe", "leased", "covered"] { #expect(shell.text(name) == "1\n", "\(name)") }
            for name in ["root", "free-run", "free-probe", "allowed", "other"] {
                #expect(shell.text(name) == "0\n", "\(name)")
            }
        }
    }

    @Test(
        "a restricted program that fails or waits for its set-ID privileges names the option",
        .enabled("needs root that may gain privileges") {
            try getuid() == 0 && String(contentsOfFile: "/proc/self/status", encoding: .utf8).contains("NoNewPrivs:\t0")
        }
    )
    func deniedPrivileges() async throws {
        try await Shell.with { shell throws in
            try await shell.expect(
                """
                weak='setpriv --bounding-set -kill,-setuid --inh-caps -kill,-setuid'
                install -g 1 -m 2755 /bin/sleep drop
                holdfast lease run root -- false 2>root || true
                $weak holdfast lease run failed -- false 2>failed || true
                echo 'mail: {command: ./drop 999; exit 7, job: true, lease: mail}' >holdfast.yaml
                $weak holdfast-agent run mail --socket agent.socket 2>stack &
                $weak holdfast lease run db -- sh -c './drop 999; echo went on' >run 2>&1
                wait $! || true
                """
            )
            #expect(shell.text("root") == "" && shell.text("failed").contains("use --allow-new-privileges"))
            #expect(shell.text("run").contains("went on") && shell.text("stack").contains("use allow-new-privileges"))
            for name in ["run", "stack"] { #expect(shell.text(name).contains("killed drop"), "\(name)") }
        }
    }
}
