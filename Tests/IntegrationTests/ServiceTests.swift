import ClusterIdentity
import Foundation
import RPC
import TestSupport
import Testing

/// Tests the agent as a service, with the units in `docs/operations.md`.
@Suite(.serialized, .timeLimit(.minutes(5))) struct ServiceTests {
    private let agent = "holdfastd run --config 1/holdfastd.json"

    /// Runs a script with the units. It can use `show PROPERTY` and `await PROPERTY PATTERN` for the service.
    private func withUnits(watchdogSeconds: Int = 30, _ script: String) async throws {
        try await Shell.with { shell in
            shell.cluster.kill9(1)
            for name in ["holdfastd.service", "holdfastd.socket"] {
                try shell.codeBlock(name, in: "operations")
                    .replacing("User=holdfast", with: "StandardError=append:\(shell.path("log"))")
                    .replacing("WatchdogSec=30", with: "WatchdogSec=\(watchdogSeconds)")
                    .replacing("=17070", with: "=\(shell.cluster.controllers[0].address)")
                    .write(toFile: shell.path(name), atomically: true, encoding: .utf8)
            }
            try shell.addProgram("show", "systemctl --user show --value --property $1 holdfastd")
            try shell.addProgram("await", #"until show $1 | grep -q "$2"; do sleep 0.05; done"#)
            try await shell.runWithSystemd(script)
        }
    }

    @Test("a reload with an invalid file fails, and a start with it is not repeated", .enabled(if: canCreateNamespaces))
    func reload() async throws {
        try await self.withUnits(
            """
            systemctl --user start holdfastd
            await StatusText 'leader of term'
            systemctl --user reload holdfastd
            until grep 'reloaded the configuration' log; do sleep 0.05; done
            await ActiveState '^active'
            echo nonsense >1/holdfastd.json
            if systemctl --user reload holdfastd; then exit 1; fi
            holdfast lease claim db
            kill -9 $(show MainPID)
            await ActiveState failed
            [ $(show ExecMainStatus) = 78 -a $(show NRestarts) = 1 ]
            systemctl --user start holdfastd.socket
            holdfast status || true
            until systemctl --user is-failed holdfastd.socket; do sleep 0.05; done
            """
        )
    }

    @Test(
        "the service waits for its data directory, names it, and is not ready after an early reload",
        .enabled(if: canCreateNamespaces)
    )
    func lateMount() async throws {
        try await self.withUnits(
            """
            mv 1/data disk; mkdir 1/data
            systemctl --user start --no-block holdfastd
            await StatusText 'waiting: .*mount it'
            kill -HUP $(show MainPID)
            until grep 'reloaded the configuration' log; do sleep 0.05; done
            [ $(show ActiveState) = activating ]
            mv -T disk 1/data
            await ActiveState '^active'
            [ $(show NRestarts) = 0 ]
            """
        )
    }

    @Test(
        "with the socket unit, the port stays open while the agent or its API server restarts",
        .enabled(if: canCreateNamespaces)
    )
    func socketActivation() async throws {
        try await self.withUnits(
            """
            systemctl --user start holdfastd.socket holdfastd
            kill -9 $(show MainPID)
            bash -c ": </dev/tcp/$(sed -n 's/^ListenStream=//p' holdfastd.socket | tr : /)"
            holdfast lease run db -- true
            until holdfast engine bounce apiserver --socket 1/data/engine.socket; do sleep 0.05; done
            holdfast lease run db -- true
            """
        )
    }

    @Test(
        "the watchdog ends an agent only if an event loop is blocked",
        .enabled(if: canCreateNamespaces),
        arguments: ["NIO-SGLTN", "NIO-ELT"]
    )
    func watchdog(thread: String) async throws {
        try await self.withUnits(
            watchdogSeconds: 6,
            """
            systemctl --user start holdfastd
            first=$(show WatchdogTimestampMonotonic)
            until [ $(show WatchdogTimestampMonotonic) -gt $((first + 2000000)) ]; do sleep 0.05; done
            [ $(show NRestarts) = 0 ]
            # Stop one thread as a debugger would, until the process has ended.
            python3 - $(grep -l '^\(thread)' /proc/$(show MainPID)/task/*/comm | cut -d/ -f5) <<END
            import ctypes, os, sys
            thread, SEIZE, INTERRUPT = int(sys.argv[1]), 0x4206, 0x4207
            for request in SEIZE, INTERRUPT: assert ctypes.CDLL(None).ptrace(request, thread, 0, 0) == 0
            while os.WIFSTOPPED(os.waitpid(thread, 0)[1]): pass
            END
            await NRestarts 1
            grep -A3 'ended by SIGABRT, backtrace' log | grep holdfastd
            """
        )
    }

    @Test("the limit of open files is raised, and reaching it causes one warning and no lasting failure")
    func openFiles() async throws {
        try await Shell.with { shell in
            shell.cluster.kill9(1)
            let limit = 100 + 4 * ProcessInfo.processInfo.processorCount
            let agent = try shell.start("exec prlimit --nofile=\(limit - 1):\(limit) \(self.agent)")
            _ = try await shell.holder()
            #expect(try await shell.run("grep 'open files *\(limit) ' /proc/\(agent.processIdentifier)/limits") == 0)
            let port = shell.cluster.controllers[0].address.replacing(":", with: "/")
            try shell.start("for n in $(seq \(limit)); do exec {socket}</dev/tcp/\(port); done; work clients")
            try await shell.waitForOutput("Too many open files")
            try await shell.process("clients")
            try shell.remove("clients")
            #expect(try await shell.run("holdfast lease run db -- true") == 0)
            #expect(shell.text("output").ranges(of: "Too many open files").count == 1)
        }
    }

    @Test("the log goes to standard error if the journal's socket is missing", .enabled(if: canCreateNamespaces))
    func missingJournal() async throws {
        try await Shell.with { shell in
            shell.cluster.kill9(1)
            try shell.start(
                "JOURNAL_STREAM=$(stat -c %d:%i output) exec unshare -m sh -c 'mount -t tmpfs none /run; exec \(self.agent)'"
            )
            try await shell.waitForOutput("leader of term")
        }
    }

    @Test("a controller warns if it has the address of a host, but listens only on loopback")
    func loopback() async throws {
        try await Shell.with { shell in
            #expect(!shell.cluster.log(1).contains("loopback"))
            try shell.start(
                """
                holdfastd bootstrap --directory named --controller 1=alpha:17070; cd named
                echo '{"data-directory": "data", "listen": "127.0.1.1:0"}' >1/holdfastd.json; exec \(self.agent)
                """
            )
            try await shell.waitForOutput("other hosts cannot connect to the loopback address")
        }
    }
}
