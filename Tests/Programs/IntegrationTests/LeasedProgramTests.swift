import DependencyEngine
import Foundation
import HoldfastClient
import HoldfastLeadership
import HoldfastTestSupport
import ProcessWorkers
import Testing

/// Tests programs that an agent runs under a lease.
@Suite(.serialized, .timeLimit(.minutes(5))) struct LeasedProgramTests {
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
