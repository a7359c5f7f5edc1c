import HoldfastHolding
import Testing

@Suite("When a session claims, confirms and revokes")
final class SessionHoldingTests {
    private typealias Holding = SessionHolding<Int>

    private var holding = Holding(duration: .seconds(30), .init(safeUntil: .seconds(29), version: 1), seed: 1)
    private var now = Duration.zero
    private var actions: [Holding.Action] = []
    private let grant = Holding.Answer.granted(token: 7, remaining: .seconds(10), sessionVersion: 1)

    private func handle(_ event: Holding.Event) { self.actions = self.holding.handle(event, now: self.now) }

    private func claim(_ key: Int = 0, waiting: Duration? = nil) {
        self.handle(.claim(key, .init(isCandidacy: waiting != .zero, waiting: waiting, now: self.now)))
    }

    /// Advances the time to the next deadline. Answers all requests that are sent then in the same way, and returns
    /// these requests.
    @discardableResult
    private func answer(_ answer: Holding.Answer) -> [Holding.Request] {
        self.now = max(self.now, self.holding.deadline ?? .zero)
        self.handle(.timer)
        let attempts = self.holding.takeAttempts(now: self.now)
        for attempt in attempts { self.handle(.answered(attempt, answer)) }
        return attempts.map(\.request)
    }

    @Test("each release sends one revoke, and at most 1,000 are unanswered")
    func manyReleases() {
        for key in 0..<1_500 { self.claim(key) }
        #expect([self.answer(self.grant).count, self.answer(self.grant).count] == [1_000, 500])
        var attempts: [Holding.Attempt] = []
        for key in 0..<1_500 {
            self.handle(.release(key))
            attempts += self.holding.takeAttempts(now: self.now)
        }
        #expect(attempts.map(\.key) == Array(0..<1_000))
        for attempt in attempts { self.handle(.answered(attempt, .notHeld)) }
        #expect(self.answer(.notHeld) == Array(repeating: .revoke(token: 7), count: 500))
        #expect(self.holding.deadline == nil)
    }

    @Test("a lease is claimed again only after its unknown claim and its unknown revoke were resolved")
    func unknownOutcomes() {
        self.claim()
        self.answer(.failed("unknown"))
        self.handle(.release(0))
        self.claim()
        let answers: [Holding.Answer] = [.notHeld, .failed("unknown"), .notHeld, .notHeld, self.grant]
        #expect(answers.flatMap(self.answer) == [.resolve, .revoke(token: nil), .resolve, .revoke(token: nil), .claim])
    }

    @Test("only a claim that has waited must be withdrawn", arguments: [Duration.zero, .seconds(3)])
    func givingUp(waiting: Duration) {
        self.claim(waiting: waiting)
        self.answer(.held(by: "other", token: 3, isPinned: false))
        #expect(self.answer(.notHeld) == (waiting == .zero ? [] : [.revoke(token: nil)]))
        #expect(self.now == waiting)
    }

    @Test("guarantee 2: after a change of the session's version, only a confirmation extends a lease")
    func confirmation() {
        self.claim()
        self.answer(self.grant)
        self.handle(.extended(.init(safeUntil: .seconds(40), version: 9)))
        #expect(self.actions.isEmpty)
        #expect(self.answer(self.grant) == [.confirm(token: 7)])
        #expect(self.actions == [.hold(0, token: 7, safeUntil: .seconds(40))])
        self.handle(.extended(.init(safeUntil: .seconds(50), version: 10)))
        self.answer(.notHeld)
        #expect(self.actions == [.lose(0), .freed(0)])
    }

    @Test("guarantee 2: a late confirmation does not cover an extension of the session that arrived after it was sent")
    func lateConfirmation() throws {
        self.claim()
        self.answer(self.grant)
        self.handle(.extended(.init(safeUntil: .seconds(40), version: 9)))
        let confirmation = try #require(self.holding.takeAttempts(now: self.now).first)
        // A forced revoke after the confirmation has changed the version again.
        self.handle(.extended(.init(safeUntil: .seconds(50), version: 10)))
        self.handle(.answered(confirmation, self.grant))
        #expect(self.actions == [.hold(0, token: 7, safeUntil: .seconds(40))])
        #expect(self.answer(.notHeld) == [.confirm(token: 7)])
        #expect(self.actions == [.lose(0), .freed(0)])
    }
}
