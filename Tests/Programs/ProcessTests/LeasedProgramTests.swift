import DependencyEngine
import Foundation
import HoldfastClient
import HoldfastLeadership
import HoldfastTestSupport
import HoldfastUtilities
import ProcessWorkers
import Testing

@testable import Harness

/// Tests programs that an agent runs under a lease.
@Suite(.slow, .serialized, .timeLimit(.minutes(5))) struct LeasedProgramTests {
    @Test(
        "a standby names the holder, and its program and dependents run only during a tenure",
        arguments: [false, true]
    )
    func tenures(inSession: Bool) async throws {
        try await Shell.with { shell in
            let (client, directory) = (shell.client, shell.cluster.directory)
            try await client.withSession(holder: "a", for: .seconds(3_600)) { session in
                let election =
                    inSession
                    ? Election("db", session: session)
                    : Election("db", client: client, as: Contender(for: .seconds(3_600)))
                let other = try await client.hold("db", as: Contender(holder: "other"))
                let engine = try await Engine {
                    Manifold.process("app") {
                        Program("sh", ["-c", "exec ./work $HOLDFAST_TOKEN"], directory: directory).holding(election)
                    }
                    Manifold.computed(Resource<Int>("dependent"), needs: Resource<Void>("app")) { _ in 1 }
                }
                async let run: Void = engine.run()
                try await eventually { try await engine.why("dependent").text.contains("the lease db: held by other") }
                await other.release()
                try await engine.ready(["dependent"])
                let token = try #require(try await client.check("db").token)
                let process = try await eventually("the program starts") {
                    (try? String(contentsOfFile: "\(directory)/\(token)", encoding: .utf8)).flatMap {
                        pid_t($0.dropLast())
                    }
                }

                let preferred = try await client.hold("db", as: Contender(priority: 1, requestsHandover: true))
                #expect(kill(process, 0) != 0)
                #expect(await engine.report()["dependent"]?.state == .waiting)
                await preferred.release()
                try await engine.ready(["dependent"])
                #expect(await engine.report()["app"]?.failureCount == 0)
                engine.shutdown()
                try await run
                #expect(try await client.check("db").holder == nil)
            }
        }
    }

    @Test("if the engine abandons a covered worker, the lease expires instead of being released")
    func abandoned() async throws {
        try await TestCluster.withClient(size: 1) { client, _ in
            let (leadership, end) = (Resource<HeldLease>("leadership"), FirstResult<Void>())
            let engine = try await Engine {
                Manifold.leadership(leadership, fencedByToken: true) {
                    Election("db", client: client, as: Contender(for: .seconds(8)))
                }
                Manifold("stuck", needs: leadership) { _ in ClosureWorker { _ in try await end.value() } }
                    .stopping(graceful: .zero, cancelled: .zero)
            }
            async let run: Void = engine.run()
            try await engine.ready(["stuck"])
            try await engine.park("leadership")
            try await eventually { try await client.check("db").holder == nil }
            #expect(try await client.history("db").first?.reason == .expired)
            end.complete(.success(()))
            try await eventually { await engine.report()["stuck"]?.abandoned == 0 }
            engine.shutdown()
            try await run
        }
    }

    @Test(
        "a program that needs a leadership gets the token, and the whole grace period when the lease cannot be extended"
    )
    func gracePeriod() async throws {
        try await Shell.with { shell in
            let (client, directory, leadership) = (
                shell.client, shell.cluster.directory, Resource<HeldLease>("leadership")
            )
            // This program needs 2.7 s to stop, which is more than half of its grace period of 4.5 s. The engine would
            // cancel a Swift worker after half of the period, but an external program must get all of it.
            let script = "trap 'sleep 2.7; touch stopped; exit' TERM; ./work $HOLDFAST_TOKEN & wait"
            let engine = try await Engine {
                Manifold.leadership(leadership) {
                    Election("db", client: client, as: Contender(for: .seconds(18), grace: .milliseconds(4_500)))
                }
                Manifold.process("app", needs: leadership) { _ in Program("sh", ["-c", script], directory: directory) }
            }
            async let run: Void = engine.run()
            try await engine.ready(["app"])
            try await shell.process("\(try #require(try await client.check("db").token))")
            try await shell.expect("holdfast engine park raft --controller 1")
            try await eventually { await engine.report()["app"]?.state == .waiting }
            #expect(FileManager.default.fileExists(atPath: shell.path("stopped")))
            engine.shutdown()
            try await run
        }
    }

    @Test(
        "a standby whose program is missing withdraws, names the cause, and competes again after the repair",
        arguments: [
            ("holdfast lease run db --priority 1 --status-file status.json -- ./app", "cat status.json"),
            ("holdfast-agent --socket socket", "holdfast-agent why app --socket socket"),
        ]
    )
    func unfitStandby(start: String, status: String) async throws {
        try await Shell.with { shell in
            try shell.addProgram("app", "exec ./work started")
            let other = try await shell.client.hold("db")
            try await shell.expect(
                """
                echo 'app: {command: [./app], lease: db, priority: 1}' >holdfast.yaml
                \(start) &
                trap 'kill $!' EXIT
                await 'holdfast lease check db | grep waiting'
                mv app away
                await '\(status) | grep -E "not found: ./app|./app is missing"'
                holdfast lease check db | fails 1 grep waiting
                mv away app
                await 'holdfast lease check db | grep waiting'
                holdfast lease revoke db --force
                await 'test -s started'
                """
            )
            await other.release()
        }
    }

    @Test("a preferred standby asks for no hand-over while its program is missing, even when its penalty ends")
    func unfitPreferredStandby() async throws {
        try await Shell.with { shell in
            try shell.addProgram("app", "exec ./work started")
            let healthy = try await shell.client.hold("db")
            // Simulate that the holder `preferred` has recently failed. Such a failure is recorded as a lease in the
            // namespace `failures`. `lease run` ignores `--priority` until this record expires after ten seconds.
            try await shell.expect(
                "holdfast lease claim preferred:lease:db --namespace failures --holder preferred --value 1 --for 10s"
            )
            try shell.start("exec holdfast lease run db --holder preferred --priority 1 --hand-over -- ./app")
            try await shell.waitForOutput("ignoring --priority")
            try FileManager.default.moveItem(atPath: shell.path("app"), toPath: shell.path("away"))
            try await shell.waitForOutput("not competing for the lease db: command not found: ./app")
            try await eventually { try await shell.holder(Lease("preferred:lease:db", namespace: "failures")) == nil }
            #expect(try await shell.client.check("db").firstCandidates.isEmpty && !healthy.isRevoked)
            try FileManager.default.moveItem(atPath: shell.path("away"), toPath: shell.path("app"))
            try await healthy.untilRequested()
            await healthy.release()
            try await shell.process("started")
        }
    }

    @Test("a stack needs its cluster only while a program has a lease")
    func stackWithoutLeases() async throws {
        try await Shell.with { shell in
            try await shell.expect(
                """
                agent() { holdfast-agent "$@" --socket socket; }
                echo 'app: exec sleep 999' >holdfast.yaml
                HOLDFAST_CONFIG=$PWD/later.json holdfast-agent --socket socket &
                trap 'kill $!' EXIT
                await 'agent status'
                cp $HOLDFAST_CONFIG later.json
                echo 'leased: {command: ./work started, lease: db}' >>holdfast.yaml
                agent reload
                await 'test -s started'
                agent engine graph | grep program-leases
                echo 'app: exec sleep 999' >holdfast.yaml
                agent reload
                await 'holdfast lease check db | grep free'
                await 'agent engine graph >report && ! grep program-leases report'
                """
            )
        }
    }

    @Test("a run fails if its lease is revoked, although the program exits with 0")
    func revokedRun() async throws {
        try await Shell.with { shell in
            let program = Program(
                "sh",
                ["-c", "trap 'exit 0' TERM; ./work job & wait"],
                directory: shell.cluster.directory
            )
            .holding(Election("db", client: shell.client, as: Contender(for: .seconds(3_600))))
            let run = Task { try await program.run() }
            try await shell.process("job")
            _ = try await shell.client.revoke("db")
            await #expect(throws: ProgramError.self) { try await run.value }
            #expect(try await shell.holder() == nil)
        }
    }
}
