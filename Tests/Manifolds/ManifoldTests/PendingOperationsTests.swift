import HoldfastResources
import Leases
import Testing
import Utilities

@testable import LeaseManagerManifold

@Suite struct PendingOperationsTests {
    private let start = Uptime.seconds(100)
    private let leader = Leader(id: 2, address: "")
    private let overload = Rejection(.overloaded, retryAfterMilliseconds: 300)

    private func routing(_ route: Route?, generation: UInt64 = 1, globalTime: UInt64 = 10) -> RoutingState {
        let time = GlobalTime(milliseconds: globalTime)
        return RoutingState(generation: generation, controller: 1, route: route, globalTime: time)
    }

    /// Returns the operations of one call after they were sent for the first time. `route` says to which controller.
    private func sent(_ commands: LeaseCommand..., by route: Route = .here) -> PendingOperations {
        var pending = PendingOperations(
            commands.enumerated().map { operation($1, id: UInt64($0), notAfter: 0) },
            deadline: self.start + .seconds(5),
            notAfterMargin: .seconds(10)
        )
        #expect(pending.next(now: self.start, routing: self.routing(route)) == .send(route))
        return pending
    }

    private func receive(
        _ outcome: OperationOutcome,
        _ pending: inout PendingOperations,
        for index: Int = 0,
        mayRetry: Bool = true
    ) -> Bool {
        pending.receive(outcome, for: index, round: pending.round) { _, _ in mayRetry }
    }

    /// Returns the outcomes that the operations would have if the deadline of the call passed now.
    private func outcomesAtDeadline(_ pending: PendingOperations) -> [OperationOutcome?] {
        var pending = pending
        pending.close(.tryAgain)
        return pending.entries.indices.map(pending.outcome)
    }

    @Test(
        "an operation that no log contains is rejected at the deadline",
        arguments: [Rejection.Reason.notLeader, .tryAgain, .stopping]
    )
    func rejected(_ reason: Rejection.Reason) {
        var pending = self.sent(claim("a"))
        #expect(self.receive(.rejected(Rejection(reason)), &pending))
        #expect(!pending.isSettled)
        #expect(self.outcomesAtDeadline(pending) == [.rejected(Rejection(reason))])
    }

    @Test(
        "guarantee 3: once a log may contain an operation, later rejections are reported as unknown",
        arguments: [true, false]
    )
    func unknown(hasLeaderChanged: Bool) {
        var pending = self.sent(claim("a"), by: .to(self.leader))
        let next = self.routing(.here, generation: 2)
        if hasLeaderChanged {
            #expect(pending.routingChanged(next) == true)
        } else {
            #expect(self.receive(.unknown(Rejection(.stopping)), &pending))
            _ = pending.next(now: self.start, routing: next)
            #expect(pending.isWaiting(inRound: pending.round))
        }
        #expect(pending.next(now: self.start + .seconds(1), routing: next) == .send(.here))
        for reason in [Rejection.Reason.deadlineExceeded, .overloaded] {
            var copy = pending
            #expect(self.receive(.rejected(Rejection(reason)), &copy))
            #expect(copy.outcome(at: 0) == .unknown(Rejection(reason)))
        }
    }

    @Test("if several events end a round or a wait at the same time, only the first one continues the call")
    func simultaneousEvents() {
        var pending = self.sent(claim("a"), by: .to(self.leader))
        let next = self.routing(.here, generation: 2)
        #expect(self.receive(.rejected(Rejection(.notLeader)), &pending))
        #expect(pending.routingChanged(next) == false)
        _ = pending.next(now: self.start, routing: self.routing(nil))
        let wait = pending.round
        #expect(pending.routingChanged(next) == true)
        #expect(pending.routingChanged(next) == false)
        #expect(pending.waitElapsed(inRound: wait) == false)
    }

    @Test("guarantee 3: an operation in flight at the deadline is unknown")
    func inFlight() {
        #expect(self.outcomesAtDeadline(self.sent(claim("a"))) == [.unknown(Rejection(.tryAgain))])
    }

    @Test("a claim that is rejected because of overload is not repeated")
    func overloadedClaim() {
        var pending = self.sent(claim("a"))
        #expect(self.receive(.rejected(self.overload), &pending))
        #expect(pending.next(now: self.start, routing: self.routing(.here)) == .finish)
        #expect(pending.outcome(at: 0) == .rejected(self.overload))
    }

    @Test("an extension that is rejected because of overload is repeated three times, each after the requested delay")
    func overloadedExtension() {
        var pending = self.sent(extend("a"))
        var now = self.start
        for _ in 0..<3 {
            #expect(self.receive(.rejected(self.overload), &pending))
            let next = now + .milliseconds(300)
            #expect(pending.next(now: now, routing: self.routing(.here)) == .wait(until: next, orChange: false))
            #expect(
                pending.routingChanged(self.routing(.here, generation: 9)) == false,
                "a change of leader does not shorten the delay"
            )
            #expect(pending.next(now: next, routing: self.routing(.here)) == .send(.here))
            now = next
        }
        #expect(self.receive(.rejected(self.overload), &pending))
        #expect(pending.outcome(at: 0) == .rejected(self.overload) && pending.retries == 3)
    }

    @Test("an extension that is rejected because of overload is not repeated if no retry is allowed")
    func retryNotAllowed() {
        var pending = self.sent(extend("a"))
        #expect(self.receive(.rejected(self.overload), &pending, mayRetry: false))
        #expect(pending.outcome(at: 0) == .rejected(self.overload))
    }

    @Test("an operation that is rejected because of overload does not delay the others of its call")
    func severalOperations() {
        var pending = self.sent(extend("a"), extend("b"))
        #expect(!self.receive(.rejected(Rejection(.overloaded, retryAfterMilliseconds: 4_000)), &pending, for: 0))
        #expect(self.receive(.rejected(Rejection(.notLeader)), &pending, for: 1))
        guard case .wait(let instant, true) = pending.next(now: self.start, routing: self.routing(.here)) else {
            Issue.record("expected a wait for a change")
            return
        }
        #expect(instant <= self.start + .milliseconds(50))
    }

    @Test("if the replica's clock was behind, the operation is sent again with a later notAfter")
    func laggingClock() {
        var pending = self.sent(claim("a"))
        #expect(pending.operations[0].notAfter == GlobalTime(milliseconds: 10_010))
        #expect(self.receive(.applied(.expired, index: 3), &pending))
        _ = pending.next(now: self.start, routing: self.routing(.here))
        let later = self.routing(.here, globalTime: 190_000)
        #expect(pending.next(now: self.start + .seconds(1), routing: later) == .send(.here))
        #expect(pending.operations[0].notAfter == GlobalTime(milliseconds: 200_000))
    }

    @Test("an operation is not sent while the global time is unknown")
    func withoutGlobalTime() {
        var pending = PendingOperations(
            [operation(claim("a"), notAfter: 0)],
            deadline: self.start + .seconds(5),
            notAfterMargin: .seconds(10)
        )
        let routing = RoutingState(generation: 1, route: .here)
        #expect(
            pending.next(now: self.start, routing: routing) == .wait(until: self.start + .seconds(5), orChange: true)
        )
    }

    @Test("outcomes keep the order of the operations")
    func order() {
        var pending = self.sent(claim("a"), claim("b"), claim("c"))
        #expect(!self.receive(.applied(.notHeld, index: 2), &pending, for: 2))
        #expect(!self.receive(.rejected(Rejection(.tryAgain)), &pending, for: 1))
        #expect(self.receive(.applied(granted, index: 1), &pending, for: 0))
        #expect(
            self.outcomesAtDeadline(pending) == [
                .applied(granted, index: 1), .rejected(Rejection(.tryAgain)), .applied(.notHeld, index: 2),
            ]
        )
    }
}

extension PendingOperations {
    /// Returns the final outcome of an operation, or `nil` if it has none yet.
    fileprivate func outcome(at index: Int) -> OperationOutcome? {
        self.entries[index].isSettled ? self.outcomes[index] : nil
    }
}
