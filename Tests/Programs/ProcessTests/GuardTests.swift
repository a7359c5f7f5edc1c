import Foundation
import HoldfastClient
import HoldfastTestSupport
import Testing

@testable import Harness

/// Tests the last step from a lease to a kill, in both supervisors.
@Suite(.slow, .serialized, .timeLimit(.minutes(5))) struct GuardTests {
    /// The commands that run `work main` under the lease `db`, with a stop timeout of 1 s.
    private static let supervisors = [
        "exec $VIA holdfast lease run db --for 1h --stop-timeout 1s -- work main",
        """
        echo 'db: {command: work main, lease: db, lease-duration: 1h, stop-timeout: 1s}' >holdfast.yaml
        exec $VIA holdfast-agent --socket agent.socket
        """,
    ]

    @Test(
        "a supervisor that could not kill a program of another user does not claim the lease",
        .enabled(if: getuid() == 0, "needs root"),
        arguments: Self.supervisors
    )
    func missingCapability(supervisor: String) async throws {
        try await Shell.with { shell throws in
            try shell.start("VIA='setpriv --bounding-set -kill --inh-caps -kill'\n\(supervisor)")
            try await eventually { shell.text("output").contains("CAP_KILL") || !shell.text("main").isEmpty }
            #expect(shell.text("main").isEmpty)
            #expect(try await shell.client.history("db").isEmpty)
        }
    }

    @Test(
        "a supervisor keeps the lease and stays while a process survives SIGKILL, until a second signal",
        .enabled(if: getuid() == 0, "needs root"),
        arguments: Self.supervisors,
        [false, true]
    )
    func survivor(supervisor: String, isInterrupted: Bool) async throws {
        try await Shell.with { shell throws in
            // `Process` would notice the end only when the guard has ended too.
            try shell.start("(\(supervisor)) & echo $! >supervisor; wait $!; echo $? >status")
            let process = try await shell.process("supervisor")
            let main = try await shell.process("main")
            let tracer = try shell.start("exec python3 -B \(Self.unkillable) \(main)")
            try await shell.waitForOutput("is traced")
            kill(process, SIGTERM)
            try await shell.waitForOutput("(\(main)) cannot be killed, so the lease is not released")
            #expect(shell.text("status").isEmpty)
            if isInterrupted {
                kill(process, SIGTERM)
                try await eventually("the supervisor exits with 1") { shell.text("status") == "1\n" }
            }
            #expect(try await shell.holder() != nil)
            kill(tracer.processIdentifier, SIGKILL)
            guard !isInterrupted else { return }
            try await eventually("the supervisor exits") { !shell.text("status").isEmpty }
            #expect(try await shell.holder() == nil)
        }
    }

    @Test(
        "after a revoke, a supervisor no longer says that it keeps the lease of a process that cannot be killed",
        .enabled(if: getuid() == 0, "needs root"),
        arguments: zip(Self.supervisors, ["was lost, but a process", "another host may run the service too"])
    )
    func survivorAfterRevoke(supervisor: String, message: String) async throws {
        try await Shell.with { shell throws in
            let process = try shell.start(supervisor)
            try shell.start("exec python3 -B \(Self.unkillable) \(try await shell.process("main"))")
            try await shell.waitForOutput("is traced")
            kill(process.processIdentifier, SIGTERM)
            try await shell.waitForOutput("the lease is not released")
            _ = try await shell.client.revoke("db", force: true)
            try await shell.waitForOutput(message)
        }
    }

    @Test(
        "as process 1, a supervisor exits without releasing the lease if a process survives SIGKILL",
        .enabled("needs root and namespaces") { await canCreateNamespaces() },
        arguments: Self.supervisors
    )
    func survivorInContainer(supervisor: String) async throws {
        try await Shell.with { shell throws in
            try await shell.expect(
                """
                (VIA='unshare --pid --mount-proc --fork'; \(supervisor)) &
                container=$!
                await '[ -s main ]'
                first=$(pgrep --parent $container)
                python3 -B \(Self.unkillable) $(pgrep --oldest --ns $first --nslist pid --exact work) >traced &
                trap "kill $! $container" EXIT
                await '[ -s traced ]'
                kill $first
                # Process 1 has begun to exit. It waits for the traced process, and has closed its files.
                await '[ -z "$(ls /proc/$first/fd)" ]'
                holdfast lease check db | grep held
                """
            )
        }
    }

    @Test("a guard raises its own priority when the lease is about to end", .enabled(if: getuid() == 0, "needs root"))
    func priority() async throws {
        try await Shell.with { shell throws in
            try await shell.expect(
                """
                # Root may lack this permission in a container.
                [ "$(nice -n -40 nice 2>/dev/null)" = -20 ] || exit 0
                holdfast lease run db --for 16s --grace 4s -- sh -c '
                    trap "" TERM
                    while :; do ps -o ni= -p $PPID >>priorities; sleep 0.1; done' &
                trap "kill -KILL $!" EXIT
                await '[ -s priorities ]'
                [ $(head -n 1 priorities) = $(nice) ]
                kill -STOP $!
                await 'grep -e -20 priorities'
                """
            )
        }
    }

    @Test("a guard counts the time in which the machine was suspended", arguments: Self.supervisors)
    func suspension(supervisor: String) async throws {
        try await Shell.with { shell throws in
            try await shell.expect("\(Self.compiler) -shared -fPIC -o clock.so \(Self.suspension)")
            let process = try shell.start(
                "VIA=\"env LD_PRELOAD=$PWD/clock.so SUSPENDED=$PWD/suspended\"\n\(supervisor)"
            )
            let main = try await shell.process("main")
            // Only the guard may notice the suspension.
            kill(process.processIdentifier, SIGSTOP)
            try await shell.expect("touch suspended")
            try await eventually("the guard kills the program") { kill(main, 0) != 0 }
        }
    }

    @Test("only its own user can open an agent's socket, and status and the log name an outage of the cluster")
    func outage() async throws {
        try await Shell.with { shell throws in
            try await shell.cluster.kill9(1)
            try await shell.expect(
                """
                (umask 0; \(Self.supervisors[1])) 2>log &
                trap "kill $!" EXIT
                await "grep 'warning.*the lease db waits for the cluster' log"
                await "holdfast-agent status --socket agent.socket | grep 'db: .*the lease db'"
                [ $(stat -c %a agent.socket) = 600 ]
                """
            )
        }
    }

    @Test("the guard of lease run continues after it was suspended")
    func suspendedGuard() async throws {
        try await Shell.with { shell throws in
            let run = try shell.start(
                "exec holdfast lease run db --for 1h -- sh -c 'echo $PPID >guard; exec work main'"
            )
            try await shell.process("main")
            kill(try await shell.process("guard"), SIGSTOP)
            try shell.remove("main")
            #expect(try await run.status() == 0)
        }
    }

    @Test("a lease in a session that may still be in use is not released before its safe time has ended")
    func expiryInSession() async throws {
        try await TestCluster.withClient(size: 1) { client, _ in
            try await client.withSession(holder: "a", for: .seconds(10)) { session in
                let held = try await Election("db", session: session).beginTenure { _ in }.held
                let safeUntil = held.safeUntil
                held.letExpire()
                try await eventually { try await client.check("db").holder == nil }
                #expect(.now >= safeUntil)
            }
        }
    }

    private static let unkillable = "\(Project.root.path)/Tests/Support/Python/unkillable.py"
    private static let suspension = "\(Project.root.path)/Tests/Support/Preload/suspension.c"
    /// The C compiler that comes with Swift.
    private static let compiler = "PATH='\(ProcessInfo.processInfo.environment["PATH"] ?? "")' clang"
}
