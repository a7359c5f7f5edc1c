import DependencyEngine
import HoldfastClient
import HoldfastLeadership
import HoldfastTestSupport
import HoldfastUtilities
import ProcessWorkers
import Testing

@testable import Harness

@Suite(.serialized, .timeLimit(.minutes(5))) struct ElectionTests {
    /// A program that takes part in an election, and stores the events.
    private struct Program {
        let events = Locked<[Election.Event]>([])
        let task: Task<Void, any Error>

        init(_ election: Election) {
            self.task = Task { [events] in
                try await election.run { _ in
                    await StopSignal.standalone().signal.wait()
                } onEvent: { event in
                    events.withLock { $0.append(event) }
                }
            }
        }

        var tokens: [UInt64] {
            self.events.withLock { $0 }.compactMap {
                if case .startedLeading(let token) = $0 { token } else { nil }
            }
        }

        var leader: LeaseStatus? {
            self.events.withLock { $0 }.compactMap { if case .leader(let status) = $0 { status } else { nil } }
                .last
        }
    }

    @Test("a leader that loses its lease becomes a candidate again, and all programs see the leader's value")
    func election() async throws {
        try await TestCluster.withClient(size: 1) { client, _ in
            let first = Program(Election("db", client: client, as: Contender(for: .seconds(3_600), value: "host:1")))
            try await eventually { first.tokens.count == 1 }
            try await client.withSession { session in
                let second = Program(Election("db", session: session, value: "host:2"))
                try await eventually {
                    try await client.check("db", timeout: .seconds(60)).candidates == 1
                        && second.leader?.value == "host:1"
                }
                _ = try await client.revoke("db", force: true)
                try await eventually { second.tokens.count == 1 && first.leader?.value == "host:2" }
                second.task.cancel()
                try await eventually { first.tokens.count == 2 }
                #expect(first.tokens[0] < second.tokens[0] && second.tokens[0] < first.tokens[1])
            }
            #expect(first.events.withLock { $0.contains(.stoppedLeading(reason: "it was revoked")) })
            first.task.cancel()
            _ = await first.task.result
            try await eventually { try await client.check("db", timeout: .seconds(60)).holder == nil }
        }
    }

    @Test("a leader hands over as soon as a better candidate asks", arguments: [false, true])
    func handOver(isInSession: Bool) async throws {
        try await TestCluster.withClient(size: 1) { client, _ in
            try await client.withSession(for: .seconds(3_600)) { session in
                let first = Program(
                    isInSession
                        ? Election("db", session: session)
                        : Election("db", client: client, as: Contender(for: .seconds(3_600)))
                )
                defer { first.task.cancel() }
                try await eventually { first.tokens.count == 1 }
                try await client.withLease("db", priority: 1, requestsHandover: true) { _ in }
                try await eventually { first.tokens.count == 2 }
            }
        }
    }

    @Test(
        "a leader whose work has failed waits without its priority",
        arguments: ["election", "program", "worker"],
        ["broken", Contender.defaultHolder]
    )
    func brokenLeader(kind: String, holder: String) async throws {
        try await TestCluster.withClient(size: 1) { client, _ in
            let healthy = Program(Election("db", client: client, as: Contender(holder: "healthy")))
            defer { healthy.task.cancel() }
            try await eventually { healthy.tokens.count == 1 }
            let election = Election(
                "db",
                client: client,
                as: Contender(holder: holder, priority: 5, requestsHandover: true)
            )
            let (fault, leadership) = (LeaseClientError(.notValid, "broken"), Resource<HeldLease>("leadership"))
            let broken = Task {
                while !Task.isCancelled {
                    switch kind {
                    case "election": try? await election.run { _ in throw fault }
                    case "program":
                        try? await Engine {
                            Manifold.process("broken") { ProcessWorkers.Program("false").holding(election) }
                        }.run()
                    default:
                        try? await Engine {
                            Manifold.leadership(leadership) { election }
                            Manifold("broken", needs: leadership) { _ in
                                ClosureWorker { _ in throw Verdict.fatal(fault) }
                            }
                        }.run()
                    }
                }
            }
            try await eventually {
                try await client.check("db", timeout: .seconds(60)).firstCandidates.contains {
                    $0.holder == client.configuration.resolving(holder: holder) && $0.priority == 0
                }
            }
            broken.cancel()
            _ = await broken.result
        }
    }

    @Test(
        "the next process of a failed agent or election has no priority, even without hand-overs",
        arguments: [false, true]
    )
    func failureOutlivesClient(isProgram: Bool) async throws {
        try await TestCluster.withClient(size: 1) { client, _ in
            let (contender, earlier) = (Contender(holder: "broken", priority: 5), try LeaseClient(client.configuration))
            let election = Election("db", client: earlier, as: contender)
            if isProgram {
                try? await Engine {
                    Manifold.process("broken") { ProcessWorkers.Program("false").holding(election) }
                        .restart(RestartPolicy(budget: 1, exhausted: .endEngine(code: 1)))
                }.run()
            } else {
                try? await election.run { _ in throw LeaseClientError(.notValid, "broken") }
            }
            try await eventually {
                try await client.check(Lease("broken:lease:db", namespace: "failures")).value == "1"
            }
            await earlier.close()

            _ = try await client.hold("db")
            let next = Program(Election("db", client: client, as: contender))
            defer { next.task.cancel() }
            #expect(try await eventually { try await client.check("db").firstCandidates.first?.priority } == 0)
        }
    }

    @Test("an error of the leader's work ends the election")
    func failure() async throws {
        try await TestCluster.withClient(size: 1) { client, _ in
            _ = await #expect(throws: LeaseClientError.self) {
                try await Election("db", client: client).run { _ in throw LeaseClientError(.leaseLost, "another lease")
                }
            }
        }
    }

    @Test("a client keeps its lease and follows another one while Raft is parked on its controller")
    func parkedController() async throws {
        try await TestCluster.withClient { client, cluster in
            let held = try await client.hold("db", as: Contender(for: .seconds(30)))
            let address = try await client.connection().address
            let follower = try await eventually("a new client chooses the same controller") { () -> LeaseClient? in
                let other = try LeaseClient(client.configuration)
                return try await other.connection().address == address ? other : nil
            }
            let holders = Locked<[String?]>([])
            let following = Task {
                try await follower.follow("other") { status in holders.withLock { $0.append(status.holder) } }
            }
            defer { following.cancel() }
            try await eventually { holders.withLock { $0 } == [nil] }
            #expect(try await cluster.holdfast("engine", "park", "raft", "--controller", address).status == 0)
            let before = held.safeUntil
            try await eventually { held.safeUntil > before }
            _ = try await client.hold("other", as: Contender(holder: "b"))
            try await eventually { holders.withLock { $0.last == "b" } }
            await follower.close()
        }
    }

    @Test("an engine runs a worker only while it leads, and releases the lease after the worker has ended")
    func engine() async throws {
        try await TestCluster.withClient(size: 1) { client, _ in
            let other = try await client.hold("db", as: Contender(holder: "other"))
            let (engine, leadership) = (Engine(), Resource<HeldLease>("leadership"))
            let steps = Locked<[String]>([])
            try await engine.install([
                .leadership(leadership) { Election("db", client: client, as: Contender(for: .seconds(3_600))) },
                Manifold("job", needs: leadership) { lease in
                    ClosureWorker { context in
                        steps.withLock { $0.append("start") }
                        await context.stop.wait()
                        let isHeld = try await client.check("db", token: lease.token).matches
                        steps.withLock { $0.append(isHeld ? "end with lease" : "end") }
                    }
                },
            ])
            let running = Task { try await engine.run() }
            try await eventually { try await "\(engine.why("job"))".contains("held by other") }
            await other.release()
            try await engine.ready(["job"])
            _ = try await client.revoke("db", force: true)
            try await eventually { steps.withLock { $0.count } == 3 }
            _ = try await client.revoke("db")
            try await eventually { steps.withLock { $0.count } == 5 }
            engine.shutdown()
            try await running.value
            #expect(steps.withLock { $0 } == ["start", "end", "start", "end with lease", "start", "end with lease"])
            try await eventually { try await client.check("db", timeout: .seconds(60)).holder == nil }
        }
    }
}
