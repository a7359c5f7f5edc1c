import Holding
import Testing

@Suite("When a client claims, extends and revokes")
struct LeaseHoldingTests {
    /// A `LeaseHolding` with a virtual clock. It stores all actions.
    private struct Client {
        var holding: LeaseHolding
        var now = Duration.zero
        var actions: [LeaseHolding.Action] = []

        init(seconds: Int, waiting: Duration? = nil, expectsOtherHolder: Bool = true) {
            var terms = HoldingTerms(duration: .seconds(seconds))
            terms.expectsOtherHolder = expectsOtherHolder
            self.holding = LeaseHolding(
                terms: terms,
                waiting: waiting,
                seed: 1,
                now: .zero
            )
            self.handle(.timer)
        }

        static func holding(seconds: Int) -> Client {
            var client = Client(seconds: seconds)
            client.grant(seconds: 4)
            client.grant(seconds: seconds)
            client.advance(toSecond: 0.1)
            client.actions = []
            return client
        }

        var attempts: [LeaseHolding.Attempt] {
            self.actions.compactMap { if case .send(let attempt) = $0 { attempt } else { nil } }
        }
        var mayUseLease: Bool { self.actions.contains { if case .hold = $0 { true } else { false } } }

        mutating func handle(_ event: LeaseHolding.Event) { self.actions += self.holding.handle(event, now: self.now) }

        mutating func answer(_ answer: LeaseHolding.Answer) {
            if let attempt = self.attempts.last { self.handle(.answered(attempt, answer)) }
        }

        mutating func grant(seconds: Int) {
            self.answer(.granted(token: 7, remaining: .seconds(seconds), sessionVersion: 0))
        }

        mutating func advance(toSecond second: Double) {
            while let deadline = self.holding.deadline, deadline <= .seconds(second) {
                self.now = deadline
                self.handle(.timer)
            }
            self.now = .seconds(second)
        }
    }

    @Test("a candidate claims a long lease for four seconds, and uses it after its first extension")
    func shortClaim() {
        var client = Client(seconds: 600)
        client.grant(seconds: 4)
        #expect(client.attempts.map(\.request) == [.claim(.seconds(4), asCandidate: true), .extend(token: 7)])
        #expect(!client.mayUseLease)
        client.grant(seconds: 600)
        #expect(client.mayUseLease)
    }

    @Test("only an extension with enough time left may wait for others", arguments: [(3, false), (10, true)])
    func mayWait(seconds: Int, expected: Bool) {
        var client = Client(seconds: seconds)
        client.grant(seconds: min(seconds, 4))
        #expect(client.attempts.allSatisfy { !$0.mayWait })
        client = Client.holding(seconds: seconds)
        client.advance(toSecond: Double(seconds) * 0.8)
        #expect(client.attempts.first?.mayWait == expected && client.attempts.last?.mayWait == false)
    }

    @Test("the whole duration is claimed if three short claims have expired before their extension")
    func slowCluster() {
        var client = Client(seconds: 600)
        for second in 1...3 {
            client.grant(seconds: 4)
            client.answer(.notHeld)
            client.advance(toSecond: Double(second))
        }
        #expect(client.attempts.last?.request == .claim(.seconds(600), asCandidate: true))
    }

    @Test("a lease of five seconds has time for attempts at other controllers, and a late answer is accepted")
    func overdueAnswers() {
        var client = Client.holding(seconds: 5)
        client.advance(toSecond: 4)
        #expect(client.attempts.map(\.needsAnotherController) == [false, true, true, true])
        client.handle(.answered(client.attempts[0], .granted(token: 7, remaining: .seconds(5), sessionVersion: 0)))
        let safeUntil = client.attempts[0].sent + safeTime(ofGranted: .seconds(5))
        #expect(client.actions.contains(.hold(token: 7, safeUntil: safeUntil, sessionVersion: 0)))
    }

    @Test("guarantee 2: a failed extension is repeated in time, even if the controller asks for a longer pause")
    func retryAfter() {
        var client = Client.holding(seconds: 30)
        client.advance(toSecond: 15)
        client.answer(.failed("overloaded", retryAfter: .seconds(1)))
        #expect(client.holding.deadline == .seconds(16))
        client.advance(toSecond: 16)
        client.answer(.failed("overloaded", retryAfter: .seconds(60)))
        client.advance(toSecond: 19)
        #expect(client.attempts.count == 3)
    }

    @Test("a lease that was granted for longer is extended later")
    func longerGrant() {
        var client = Client.holding(seconds: 30)
        client.advance(toSecond: 15)
        client.grant(seconds: 60)
        #expect(client.holding.deadline == .seconds(45))
    }

    @Test("a reported change is checked immediately, and only the leader's answer ends the tenure")
    func forcedRevoke() {
        var client = Client.holding(seconds: 600)
        client.handle(.waitEnded(.changed(since: 7), hasHappened: true))
        #expect(client.actions.count == 1 && client.attempts.map(\.request) == [.extend(token: 7)])
        client.answer(.notHeld)
        #expect(client.actions.contains(.lose(reason: "it was revoked")))
    }

    @Test("a cancelled claim is revoked after its answer, and the revoke is repeated until it succeeds")
    func cancelledClaim() {
        var client = Client(seconds: 600)
        client.handle(.release)
        #expect(client.attempts.count == 1)
        client.grant(seconds: 4)
        client.advance(toSecond: 1)
        #expect(client.attempts.dropFirst().map(\.request) == [.revoke, .revoke])
        client.answer(.notHeld)
        #expect(!client.mayUseLease && client.actions.last == .end(isFree: true))
    }

    @Test("a candidate withdraws when its time limit has passed")
    func timeLimit() {
        var client = Client(seconds: 30, waiting: .seconds(1))
        client.answer(.held(by: "b", token: 1))
        client.advance(toSecond: 0.99)
        #expect(!client.actions.contains(.giveUp))
        client.advance(toSecond: 1)
        #expect(client.actions.contains(.giveUp) && client.attempts.last?.request == .revoke)
    }

    @Test("a free lease needs only a claim and a revoke")
    func freeLease() {
        var client = Client(seconds: 30, expectsOtherHolder: false)
        client.grant(seconds: 30)
        client.handle(.release)
        #expect(client.attempts.map(\.request) == [.claim(.seconds(30), asCandidate: false), .revoke])
        #expect(client.mayUseLease && !client.actions.contains(.wait(.changed(since: 7))))
    }

    @Test("the client becomes a candidate for a held lease, and claims the whole duration when it is its turn")
    func heldLease() {
        var client = Client(seconds: 30, expectsOtherHolder: false)
        for _ in 1...2 { client.answer(.held(by: "b", token: 1)) }
        client.handle(.waitEnded(.granted, hasHappened: true))
        let direct = LeaseHolding.Request.claim(.seconds(30), asCandidate: false)
        #expect(client.attempts.map(\.request) == [direct, .claim(.seconds(4), asCandidate: true), direct])
    }

    @Test("a cancelled claim of the whole duration that has no answer is resolved before the revoke")
    func unansweredClaim() {
        var client = Client(seconds: 600, expectsOtherHolder: false)
        client.handle(.release)
        client.advance(toSecond: 1)
        client.answer(.notHeld)
        #expect(client.attempts.dropFirst().map(\.request) == [.resolve(attempt: 1), .revoke])
    }

    @Test("after a tenure, the revoke does not wait for an unanswered claim, but is repeated when that is resolved")
    func revokeFirst() {
        var client = Client(seconds: 600, expectsOtherHolder: false)
        client.advance(toSecond: 1)
        for seconds in [4, 600] { client.grant(seconds: seconds) }
        client.handle(.release)
        for _ in 1...3 { client.answer(.notHeld) }
        #expect(client.attempts.suffix(3).map(\.request) == [.revoke, .resolve(attempt: 1), .revoke])
        #expect(client.actions.last == .end(isFree: true))
    }
}
