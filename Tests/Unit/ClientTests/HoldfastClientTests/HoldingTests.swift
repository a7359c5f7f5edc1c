import Dispatch
import HoldfastHolding
import HoldfastRPC
import HoldfastTestSupport
import HoldfastUtilities
import HoldfastWire
import Logging
import MetricsTestKit
import NIOCore
import Testing

@testable import HoldfastClient

@Suite("Holding a lease", .timeLimit(.minutes(5)))
struct HoldingTests {
    /// With these terms, the client extends a lease 30 ms after the claim. All other time limits are long, so that a
    /// busy machine does not change the result of a test.
    private static let quick = HoldingTerms(duration: .seconds(60), renewAfter: .milliseconds(30))
    /// With these terms, the body of `withLease` has 57 seconds to end after it is cancelled. If the lease cannot be
    /// extended, the client cancels the body about two seconds after the claim.
    private static let hurried = HoldingTerms(
        duration: .seconds(60),
        grace: .seconds(57),
        renewAfter: .milliseconds(30)
    )

    private static let claim = ClaimRequest("db", holder: "a", for: .seconds(60), priority: 0)

    private func with(
        _ leases: FakeLeases,
        refusing: @escaping @Sendable (RPCRequest) -> Bool = { _ in false },
        _ body: (LeaseClient, FakeController) async throws -> Void
    ) async throws {
        let controller = try await FakeController.start { request, _ in
            if refusing(request) {
                return .success(["results": [["outcome": "refused", "reason": "overloaded", "retry-after-ms": 10]]])
            }
            return .success(leases.answer(request))
        }
        let client = try LeaseClient(.test([controller.address]))
        try await body(client, controller)
        await client.close()
        await controller.stop()
    }

    @Test("the body runs with the token, and the lease is free afterwards, even if the body throws")
    func runs() async throws {
        struct Failure: Error {}
        let leases = FakeLeases()
        try await self.with(leases) { client, _ in
            let token = try await client.withLease("db", holder: "a") { held in
                #expect(held.isSafe)
                #expect(leases.holder(of: "db") == "a")
                return held.token
            }
            #expect(token == 1)
            #expect(leases.holder(of: "db") == nil)
            await #expect(throws: Failure.self) {
                try await client.withLease("db", holder: "a") { _ in throw Failure() }
            }
            #expect(leases.holder(of: "db") == nil)
        }
    }

    @Test("the lease is extended while the body runs, and its safe time grows")
    func renews() async throws {
        try await self.with(FakeLeases()) { client, _ in
            try await client.hold(Self.claim, terms: Self.quick, waiting: nil).run { held in
                let first = held.safeUntil
                for await _ in held.changes() where held.safeUntil > first { break }
                #expect(held.isSafe)
            }
        }
    }

    @Test("a standby leaves a controller that has frozen, long before its next claim is due")
    func frozenUnderStandby() async throws {
        let leases = FakeLeases()
        leases.put("db", "other")
        let frozen = Locked<Int?>(nil)
        var controllers: [FakeController] = []
        for index in 0..<2 {
            controllers.append(
                try await FakeController.start(answersPings: false) { request, _ in
                    let namesToken = request.params["leases"]?.array?.first?["token"] != nil
                    guard let frozenIndex = frozen.withLock({ $0 }) else {
                        if request.method == "Wait", namesToken { frozen.withLock { $0 = index } }
                        return request.method == "Wait" ? nil : .success(leases.answer(request))
                    }
                    guard index != frozenIndex else { return nil }
                    guard request.method == "Wait" else { return .success(leases.answer(request)) }
                    leases.put("db", nil)
                    return .success(["results": [["outcome": "free"]]])
                }
            )
        }
        let client = try LeaseClient(.test(controllers.map(\.address)))
        _ = try await client.hold("db", as: Contender(holder: "a", for: .seconds(5)))
        let index = try #require(frozen.withLock { $0 })
        #expect(controllers[index].received.last?.method == "Ping")
        let standbyClaim = controllers[index].received.last { $0.method == "Claim" }?.params["leases"]?.array?.first
        #expect(standbyClaim?["token"]?.int == 1 && standbyClaim?["duration-ms"]?.int == 60_000)
        await client.close()
        for controller in controllers { await controller.stop() }
    }

    @Test("the body is cancelled at once if another holder has the lease")
    func lost() async throws {
        let leases = FakeLeases()
        try await self.with(leases) { client, _ in
            let seen = Locked(false)
            await #expect {
                try await client.hold(Self.claim, terms: Self.quick, waiting: nil).run { held in
                    leases.put("db", "b")
                    try? await Task.sleep(for: .seconds(3_600), clock: .continuous)
                    seen.withLock { $0 = !held.isSafe }
                }
            } throws: {
                let error = $0 as? LeaseClientError
                return error?.code == .leaseLost && error?.message.contains("it was revoked") == true
            }
            #expect(seen.withLock { $0 })
            // The client does not revoke the lease of another holder.
            #expect(leases.holder(of: "db") == "b")
        }
    }

    @Test("the body is cancelled before the safe time ends if the lease cannot be extended")
    func notRenewed() async throws {
        let leases = FakeLeases()
        let isRunning = Locked(false)
        try await self.with(leases, refusing: { $0.method == "Extend" && isRunning.withLock { $0 } }) {
            client,
            _ in
            let left = Locked<Duration?>(nil)
            await #expect {
                try await client.hold(Self.claim, terms: Self.hurried, waiting: nil).run { held in
                    isRunning.withLock { $0 = true }
                    try? await Task.sleep(for: .seconds(3_600), clock: .continuous)
                    let rest = held.safeUntil - .now
                    left.withLock { $0 = rest }
                }
            } throws: {
                ($0 as? LeaseClientError)?.code == .leaseLost
            }
            let rest = try #require(left.withLock { $0 })
            #expect(rest > .zero && rest <= .seconds(57))
        }
    }

    @Test("guarantee 2: a body that returns after the safe time fails, even if no timer has fired")
    func lateReturn() async throws {
        // Block the client's loop, as if its thread got no processor time. This loop is not shared with other tests.
        let (context, gate) = (HoldingContext(monitor: .none, loop: ClientLoop()), DispatchSemaphore(value: 0))
        context.loop.eventLoop.execute { gate.wait() }
        defer { gate.signal() }
        let status = HeldLease.Status(safeUntil: .now + .milliseconds(200), sessionVersion: 0)
        let held = HeldLease(Self.claim, token: 1, status, grace: .zero, context: context) { _, _ in true }
        let error = await #expect(throws: LeaseClientError.self) {
            try await held.run { held in try await eventually { !held.isSafe } }
        }
        #expect(error?.code == .leaseLost)
    }

    @Test("a log handler that blocks does not delay extensions")
    func blockedLog() async throws {
        struct Blocking: LogHandler {
            let gate: DispatchSemaphore
            var logLevel = Logger.Level.debug
            var metadata: Logger.Metadata = [:]

            subscript(metadataKey key: String) -> Logger.Metadata.Value? {
                get { nil }
                set {}
            }

            func log(event: LogEvent) { self.gate.wait() }
        }
        try await self.with(FakeLeases()) { _, controller in
            let gate = DispatchSemaphore(value: 0)
            let client = try LeaseClient(
                .test([controller.address]),
                logger: Logger(label: "") { _ in Blocking(gate: gate) }
            )
            await Self.nextExtension(of: try await client.hold(Self.claim, terms: Self.quick, waiting: nil))
            for _ in 0..<100 { gate.signal() }
            await client.close()
        }
    }

    @Test("guarantee 2: a lease that an operator revokes without force can be used until its safe time ends")
    func revoking() async throws {
        let leases = FakeLeases()
        let isRunning = Locked(false)
        let controller = try await FakeController.start { request, _ in
            guard request.method == "Extend", isRunning.withLock({ $0 }) else {
                return .success(leases.answer(request))
            }
            return .success([
                "results": [
                    ["lease": "db", "outcome": "never", "reason": "revoking", "expires-in-ms": 59_000]
                ]
            ])
        }
        let client = try LeaseClient(.test([controller.address]))
        try await client.hold(Self.claim, terms: Self.quick, waiting: nil).run { held in
            isRunning.withLock { $0 = true }
            for await _ in held.changes() where held.isRevoked { break }
            #expect(held.isSafe)
        }
        await client.close()
        await controller.stop()
    }

    @Test("withLease waits for a held lease, but fails immediately if the waiting time is zero")
    func waiting() async throws {
        let leases = FakeLeases()
        leases.put("db", "b")
        let release: @Sendable (RPCRequest) -> Bool = { request in
            // Free the lease when the client waits for it while `b` holds it. Check the holder, because the client also
            // calls `Wait` while it holds the lease itself, to notice a forced revoke.
            if request.method == "Wait", leases.holder(of: "db") == "b" { leases.put("db", nil) }
            return false
        }
        try await self.with(leases, refusing: release) { client, controller in
            await #expect {
                try await client.withLease("db", holder: "a", waiting: .zero) { _ in }
            } throws: {
                let error = $0 as? LeaseClientError
                return error?.code == .leaseHeld && error?.message.contains("held by b") == true
            }
            let holder = try await client.withLease("db", holder: "a") { _ in leases.holder(of: "db") }
            #expect(holder == "a")
            let claims = controller.received.filter { $0.method == "Claim" }
            let priorities = claims.map { $0.params["leases"]?.array?.first?["priority"]?.int }
            #expect(priorities[0] == nil && priorities.contains(0), "only a client that waits becomes a candidate")
        }
    }

    @Test(
        "a lease is extended through another controller if its controller stops answering or rejects it",
        arguments: [
            nil, ["outcome": "never", "reason": "try-again"], ["outcome": "refused", "reason": "overloaded"],
        ] as [JSONValue?]
    )
    func failover(result: JSONValue?) async throws {
        let leases = FakeLeases()
        let failed = Locked<Int?>(nil)
        var controllers: [FakeController] = []
        for index in 0..<3 {
            controllers.append(
                try await FakeController.start { request, _ in
                    guard failed.withLock({ $0 }) == index else { return .success(leases.answer(request)) }
                    return result.map { .success(["results": [$0]]) }
                }
            )
        }
        let client = try LeaseClient(.test(controllers.map(\.address)))
        let held = try await client.hold(Self.claim, terms: Self.quick, waiting: nil)
        let address = try await client.connection().address
        failed.withLock { $0 = controllers.firstIndex { $0.address == address } }
        await Self.nextExtension(of: held)
        #expect(held.isSafe)
        await client.close()
        for controller in controllers { await controller.stop() }
    }

    /// Waits for the result of an extension that is sent after this call.
    private static func nextExtension(of held: HeldLease) async {
        let expected = ContinuousClock.now + safeTime(ofGranted: Self.quick.duration)
        for await _ in held.changes() where held.safeUntil > expected { break }
    }

    @Test("a lease is kept when the addresses and the account's token change")
    func newConfiguration() async throws {
        let leases = FakeLeases()
        let new = try await FakeController.start(token: "new") { request, _ in .success(leases.answer(request)) }
        try await self.with(leases) { client, old in
            let held = try await client.hold(Self.claim, terms: Self.quick, waiting: nil)
            // Give the client a new login token that the old controller does not accept. The client must still extend
            // its lease.
            try await client.update(.test([old.address], token: "new"))
            await Self.nextExtension(of: held)
            await old.stop()
            await #expect(throws: LeaseClientError.self) { try await client.update(.test([])) }
            try await client.update(.test([new.address], token: "new"))
            await Self.nextExtension(of: held)
            #expect(held.isSafe)
        }
        await new.stop()
    }

    @Test("the lease is extended while a cancelled body finishes its work")
    func extendedAfterCancellation() async throws {
        try await self.with(FakeLeases()) { client, _ in
            let held = try await client.hold(Self.claim, terms: Self.quick, waiting: nil)
            try await Task {
                withUnsafeCurrentTask { $0?.cancel() }
                try await held.run { held in await Task { await Self.nextExtension(of: held) }.value }
            }.value
        }
    }

    @Test(
        "the operations of one turn share calls of a limited size, and a bad one fails alone",
        arguments: ["", "forbidden"]
    )
    func combinedCalls(bad: String) async throws {
        let leases = FakeLeases()
        let controller = try await FakeController.start { request, _ in
            let isForbidden = request.params["leases"]?.array?.contains { $0["lease"] == "forbidden" } == true
            return isForbidden
                ? .failure(RPCFailure(code: "forbidden", message: "no")) : .success(leases.answer(request))
        }
        let client = try LeaseClient(.test([controller.address]))
        let (connection, outcomes) = (try await client.connection(), Locked<[String: Bool]>([:]))
        let names = [bad] + (1...50).map { "\($0)" + String(repeating: "\"", count: 100) }
        connection.loop.eventLoop.execute {
            for name in names {
                connection.send(
                    .claim(ClaimRequest(Lease(name), holder: "a", for: .seconds(60))),
                    timeout: .seconds(60)
                ) { result in
                    outcomes.withLock { $0[name] = (try? result.get().outcome) == .applied }
                }
            }
        }
        try await eventually { outcomes.withLock { $0.count } == names.count }
        #expect(outcomes.withLock { $0 }.allSatisfy { $1 == ($0 != bad) })
        #expect(controller.received.count < 30 && controller.received.allSatisfy { $0.params.serialized.count < 8_100 })
        await client.close()
        await controller.stop()
    }

    @Test("a busy client moves to the leader, and returns to its follower if the leader fails")
    func leader() async throws {
        let leases = FakeLeases()
        let leader = try await FakeController.start { request, _ in .success(leases.answer(request)) }
        let follower = try await FakeController.start { request, _ in
            .success(["results": leases.answer(request)["results"] ?? [], "leader": .string(leader.address)])
        }
        let client = try LeaseClient(.test([follower.address]))
        let first = try await client.connection()
        try await client.update(.test([follower.address, leader.address]))
        while try await client.connection() === first { try await client.withLease("db") { _ in } }
        await leader.stop()
        try await client.withLease("db") { _ in }
        #expect(try await client.connection() === first)
        await client.close()
        await follower.stop()
    }

    @Test(
        "a quiet client stays at its follower, and a busy one tries the leader only now and then",
        arguments: [(200, 0), (10, 2)]
    )
    func preference(interval: Int, moves: Int) {
        var preference = LeaderPreference()
        #expect(
            stride(from: 0, to: 15_000, by: interval).count { preference.shouldMove(now: .milliseconds($0)) } == moves
        )
    }

    @Test("the metrics count tenures and lost leases")
    func metrics() async throws {
        let (leases, metrics) = (FakeLeases(), TestMetrics())
        try await self.with(leases) { _, controller in
            let client = try LeaseClient(.test([controller.address]), metrics: metrics)
            await (try client.hold("other")).release()
            let held = try await client.hold(Self.claim, terms: Self.quick, waiting: nil)
            leases.put("db", "b")
            try await held.untilLost()
            await held.release()
            #expect(try metrics.expectCounter("holdfast_client_tenures_total").totalValue == 2)
            #expect(try metrics.expectCounter("holdfast_client_lost_leases_total").totalValue == 1)
            await client.close()
        }
    }

    @Test("cancelling the caller also cancels the body, and the lease is free afterwards")
    func cancelled() async throws {
        let leases = FakeLeases()
        try await self.with(leases) { client, _ in
            let (started, continuation) = AsyncStream.makeStream(of: Void.self)
            let task = Task {
                try await client.withLease("db", holder: "a") { _ in
                    continuation.yield()
                    try await Task.sleep(for: .seconds(3_600), clock: .continuous)
                }
            }
            for await _ in started { break }
            task.cancel()
            await #expect(throws: CancellationError.self) { try await task.value }
            #expect(leases.holder(of: "db") == nil)
        }
    }

    @Test("the body does not begin if the lease was lost while it waited for a thread")
    func lostBeforeBody() async throws {
        try await self.with(FakeLeases()) { client, _ in
            let held = try await client.hold("db")
            held.end(because: "it has expired")
            let error = await #expect(throws: LeaseClientError.self) {
                try await held.run { _ in _ = Issue.record("the body has begun") }
            }
            #expect(error?.code == .leaseLost)
        }
    }

    @Test("a holder extends its lease while the retries of waiters never end")
    func endlessRetries() async throws {
        try await self.with(FakeLeases()) { client, _ in
            let (loop, isOver) = (client.loop, Locked(false))
            defer { isOver.withLock { $0 = true } }
            @Sendable func retry() { if !isOver.withLock({ $0 }) { loop.run(isHolder: false, retry) } }
            for _ in 0..<1_000 { retry() }
            let held = try await client.hold("db", as: Contender(for: .seconds(5)))
            let first = held.safeUntil
            for await _ in held.changes() where held.safeUntil > first { break }
            await held.release()
        }
    }
}
