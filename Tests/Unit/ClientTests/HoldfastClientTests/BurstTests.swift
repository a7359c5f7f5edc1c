import HoldfastHolding
import HoldfastRPC
import HoldfastTestSupport
import HoldfastUtilities
import HoldfastWire
import Testing

@testable import HoldfastClient

@Suite("Many contenders at once", .timeLimit(.minutes(5)))
struct BurstTests {
    private func contender(waiting: Duration? = nil) -> LeaseHolding {
        LeaseHolding(terms: HoldingTerms(duration: .seconds(30)), waiting: waiting, seed: 1, now: .zero)
    }

    @Test("turns go by rank and then by arrival, and skip contenders that have left")
    func order() {
        var queue = ClaimQueue<String>(limits: 1...1)
        let demands: [(String, ClaimDemand)] = [
            ("first", .inProgress), ("gone", .waiting(.candidate)), ("old", .waiting(.newcomer)),
            ("new", .waiting(.newcomer)),
            ("old", .waiting(.newcomer)), ("candidate", .waiting(.candidate)), ("woken", .waiting(.candidate)),
            ("woken", .waiting(.awaitedLease)), ("gone", .idle),
        ]
        for (name, demand) in demands { #expect(queue.update(name, demand, now: .zero) == []) }
        let order = ["first", "woken", "candidate", "old", "new"]
        for (current, next) in zip(order, order.dropFirst()) {
            #expect(!queue.mayClaim(next))
            #expect(queue.update(current, .idle, now: .zero) == [next])
            #expect(queue.mayClaim(next))
        }
    }

    @Test("a contender without a turn sends nothing, and still gives up in time")
    func timeLimit() {
        var holding = self.contender(waiting: .seconds(2))
        holding.mayClaim = false
        #expect(holding.handle(.timer, now: .zero) == [])
        #expect(holding.claimDemand == .waiting(.newcomer) && holding.deadline == .seconds(2))
        #expect(holding.handle(.timer, now: .seconds(2)) == [.giveUp, .end(isFree: true)])
        #expect(holding.claimDemand == .idle)
    }

    @Test("trying another controller, confirming, extending and releasing need no turn")
    func withoutTurn() throws {
        var holding = self.contender()
        _ = try holding.nextAttempt()
        holding.mayClaim = false
        var attempt = try holding.nextAttempt()
        #expect(attempt.needsAnotherController)
        let short = LeaseHolding.Answer.granted(token: 7, remaining: .seconds(4), sessionVersion: 0)
        attempt = try #require(holding.handle(.answered(attempt, short), now: attempt.sent).attempt)
        _ = holding.handle(.answered(attempt, Self.grant), now: attempt.sent)
        attempt = try holding.nextAttempt()
        #expect(attempt.request == .extend(token: 7))
        #expect(holding.handle(.release, now: attempt.sent).attempt?.request == .revoke)
    }

    @Test("a refused contender keeps its turn during the pause, and then queues again")
    func refusal() throws {
        var holding = self.contender()
        let attempt = try holding.nextAttempt()
        holding.mayClaim = false
        _ = holding.handle(.answered(attempt, .failed("", retryAfter: .seconds(1), mayBeApplied: false)), now: .zero)
        #expect(holding.claimDemand == .inProgress)
        #expect(holding.handle(.timer, now: .seconds(1)) == [])
        #expect(holding.claimDemand == .waiting(.newcomer))
    }

    @Test("a controller that delivers other results is left only after two late extensions")
    func busyController() throws {
        var holding = self.contender()
        let claims = try (0..<3).map { _ in try holding.nextAttempt(amidResults: true) }
        #expect(claims.map(\.needsAnotherController) == [false, false, false])
        _ = holding.handle(.answered(claims[0], Self.grant), now: claims[2].sent)
        let extensions = try (0..<3).map { _ in try holding.nextAttempt(amidResults: true) }
        #expect(extensions.map(\.needsAnotherController) == [false, false, true])
    }

    @Test("guarantee 5: a client extends and releases a lease while its other contenders wait for a turn")
    func client() async throws {
        let (leases, refused) = (FakeLeases(), Locked(0))
        let controller = try await FakeController.start { request, _ in
            let items = request.params["leases"]?.array ?? []
            guard request.method == "Claim", items[0]["lease"] != "db" else { return .success(leases.answer(request)) }
            refused.withLock { $0 += items.count }
            return .success(["results": .array(items.map { _ in ["outcome": "refused", "retry-after-ms": 600_000] })])
        }
        let client = try LeaseClient(.test([controller.address]))
        let terms = HoldingTerms(duration: .seconds(60), renewAfter: .milliseconds(30))
        let held = try await client.hold(
            ClaimRequest("db", holder: "a", for: .seconds(60), priority: 0),
            terms: terms,
            waiting: nil
        )
        let contenders = (0..<300).map { number in Task { try await client.hold(Lease("other-\(number)")) } }
        try await held.run { held in
            var later: Set<ContinuousClock.Instant> = []
            for await _ in held.changes() where refused.withLock({ $0 }) >= 64 {
                later.insert(held.safeUntil)
                if later.count == 3 { break }
            }
        }
        #expect(leases.holder(of: "db") == nil)
        #expect(refused.withLock { $0 } < 300)
        for contender in contenders { contender.cancel() }
        for contender in contenders { await #expect(throws: CancellationError.self) { try await contender.value } }
        await client.close()
        await controller.stop()
    }

    @Test("handshakes take turns, and the waiting ones fail together if the address is dead")
    func handshakes() {
        var queue = HandshakeQueue<Int>()
        #expect((1...36).filter { queue.add($0).mayBegin } == Array(1...16))
        #expect(queue.end(1, .answered) == ([17], []))
        for number in 2...16 { #expect(queue.end(number, .unreachable) == ([number + 16], [])) }
        #expect(queue.end(17, .unreachable) == ([], [33, 34, 35, 36]))
    }

    @Test("handshakes that hang at a frozen controller behind a load balancer do not block the others")
    func hungHandshakes() {
        var queue = HandshakeQueue<Int>()
        var begun = (1...300).filter { queue.add($0).mayBegin }
        for number in 1...300 where number % 3 != 0 { begun += queue.end(number, .answered).next }
        #expect(begun == Array(1...300))
    }

    private static let grant = LeaseHolding.Answer.granted(token: 7, remaining: .seconds(30), sessionVersion: 0)
}

extension LeaseHolding {
    /// Advances the time until the client sends its next request for this lease, and returns that request. If
    /// `amidResults` is true, simulates that the client keeps receiving results for its other leases meanwhile.
    fileprivate mutating func nextAttempt(amidResults: Bool = false) throws -> Attempt {
        while true {
            let now = try #require(self.deadline)
            if amidResults { self.lastResult = now }
            if let attempt = self.handle(.timer, now: now).attempt { return attempt }
        }
    }
}

extension [LeaseHolding.Action] {
    fileprivate var attempt: LeaseHolding.Attempt? {
        for case .send(let attempt) in self { return attempt }
        return nil
    }
}
