import DependencyEngine
import HoldfastLeases
import HoldfastPeerTesting
import HoldfastTestSupport
import HoldfastUtilities
import NIOCore
import Testing

@testable import HoldfastController
@testable import HoldfastManifolds

private let second = Leader(id: 2, address: "controller-2:17070")
private let third = Leader(id: 3, address: "controller-3:17070")

@Suite struct LeaseTransportTests {
    private let now = Uptime.seconds(1_000)
    private let received = Locked<[OperationOutcome]>([])

    private func submission(
        _ command: LeaseCommand? = claim("db"),
        for time: Duration = .seconds(5)
    ) -> Submission {
        Submission(
            operation: command.map { operation($0) },
            deadline: self.now + time
        ) { outcome in self.received.withLock { $0.append(outcome) } }
    }

    /// Removes all available outcomes from `pending`, and returns them.
    private func outcomes(_ pending: inout PendingRequests) -> [OperationOutcome] {
        pending.takeReplies().flush()
        return self.received.withLock { exchange(&$0, with: []) }
    }

    @Test("queued operations are sent in one request, and each of them gets its own outcome")
    func outcomes() throws {
        var pending = PendingRequests(firstID: 7)
        #expect(pending.submit([self.submission()], to: second, now: self.now) == true)
        #expect(
            pending.submit([self.submission(extend("a")), self.submission(nil)], to: second, now: self.now) == false
        )
        let (requests, leader) = pending.nextRequests(now: self.now)
        #expect(leader == 2 && requests.map(\.id) == [7])
        #expect(requests[0].items.map(\.remainingMilliseconds) == [5_000, 5_000, 5_000])
        #expect(requests[0].items.map { $0.operation == nil } == [false, false, true])
        let first = LeaseResponse(id: 7, outcomes: [.init(index: 1, outcome: .applied(granted, index: 4))])
        pending.receive(first, from: 2, now: self.now)
        #expect(self.outcomes(&pending) == [.applied(granted, index: 4)])
        #expect(pending.statistics.inFlight == 2 && pending.statistics[.extend, .success].count == 1)
        // A repeated outcome and a response from another controller are ignored.
        pending.receive(first, from: 2, now: self.now)
        let rest = LeaseResponse(
            id: 7,
            outcomes: [
                .init(index: 0, outcome: .rejected(Rejection(.overloaded))),
                .init(index: 2, outcome: .applied(nil, index: 5)),
            ]
        )
        pending.receive(rest, from: 3, now: self.now)
        #expect(self.outcomes(&pending).isEmpty && pending.statistics.strayResponses == 1)
        pending.receive(rest, from: 2, now: self.now)
        #expect(self.outcomes(&pending) == [.rejected(Rejection(.overloaded)), .applied(nil, index: 5)])
        #expect(!pending.hasRequestsInFlight && pending.statistics.inFlight == 0)
    }

    @Test("guarantee 3: an operation that was not sent is rejected, and one without a response has an unknown outcome")
    func deadlines() {
        var pending = PendingRequests(firstID: 1)
        let submissions = [
            self.submission(for: .zero), self.submission(for: .seconds(1)),
        ]
        _ = pending.submit(submissions, to: second, now: self.now)
        #expect(pending.nextRequests(now: self.now).requests.map(\.items.count) == [1])
        #expect(self.outcomes(&pending) == [.rejected(Rejection(.deadlineExceeded))])
        #expect(pending.statistics[.claim, .deliveryTimeout].count == 1)
        _ = pending.check(now: self.now + .seconds(1))
        #expect(self.outcomes(&pending).isEmpty)
        _ = pending.check(now: self.now + .seconds(1) + PendingRequests.grace)
        #expect(self.outcomes(&pending) == [.unknown(Rejection(.deadlineExceeded))])
        #expect(pending.statistics[.claim, .responseTimeout].count == 1)
    }

    @Test(
        "guarantee 3: the leader is queried about a slow request, and the outcome is unknown if the leader has none"
    )
    func questions() {
        var pending = PendingRequests(firstID: 1)
        _ = pending.submit([self.submission()], to: second, now: self.now)
        _ = pending.nextRequests(now: self.now)
        #expect(pending.check(now: self.now + .milliseconds(149)).isEmpty)
        let questions = pending.check(now: self.now + .milliseconds(150))
        #expect(questions.map { $0.question } == [LeaseRequest(id: 1, items: [])] && questions.map { $0.leader } == [2])
        #expect(pending.check(now: self.now + .milliseconds(449)).isEmpty)
        #expect(pending.check(now: self.now + .milliseconds(450)).count == 1)
        pending.receive(LeaseResponse(id: 1, outcomes: []), from: 2, now: self.now)
        #expect(self.outcomes(&pending) == [.unknown(Rejection(.tryAgain))])
    }

    @Test(
        "guarantee 3: after a change of leader, queued operations are rejected, and sent ones have an unknown outcome"
    )
    func otherLeader() {
        var pending = PendingRequests(firstID: 1)
        _ = pending.submit([self.submission()], to: second, now: self.now)
        _ = pending.nextRequests(now: self.now)
        _ = pending.submit([self.submission()], to: second, now: self.now)
        #expect(pending.submit([self.submission()], to: third, now: self.now) == true)
        #expect(
            self.outcomes(&pending) == [
                .rejected(Rejection(.notLeader, leader: third)), .unknown(Rejection(.tryAgain)),
            ]
        )
        #expect(pending.nextRequests(now: self.now).leader == 3)
    }

    @Test("guarantee 3: a request that could not be sent is rejected, and a stop ends all operations")
    func stop() {
        var pending = PendingRequests(firstID: 1)
        _ = pending.submit([self.submission()], to: second, now: self.now)
        _ = pending.nextRequests(now: self.now)
        pending.sendingFailed(1, now: self.now)
        #expect(self.outcomes(&pending) == [.rejected(Rejection(.tryAgain))])
        _ = pending.submit([self.submission()], to: second, now: self.now)
        _ = pending.nextRequests(now: self.now)
        _ = pending.submit([self.submission()], to: second, now: self.now)
        pending.stop(now: self.now)
        #expect(self.outcomes(&pending) == [.rejected(Rejection(.tryAgain)), .unknown(Rejection(.tryAgain))])
        #expect(pending.submit([self.submission()], to: second, now: self.now) == false)
        #expect(self.outcomes(&pending) == [.rejected(Rejection(.tryAgain))])
    }

    @Test("a call that is too large for one request is divided")
    func division() {
        var pending = PendingRequests()
        let many = LeaseRequest.countLimit + 44
        _ = pending.submit((0..<many).map { _ in self.submission(nil) }, to: second, now: self.now)
        #expect(pending.nextRequests(now: self.now).requests.map(\.items.count) == [LeaseRequest.countLimit, 44])
        let holder = Holder(String(repeating: "h", count: PendingRequests.bytesPerRequest / 2))
        _ = pending.submit((0..<3).map { _ in self.submission(claim("a", by: holder)) }, to: second, now: self.now)
        #expect(pending.nextRequests(now: self.now).requests.map(\.items.count) == [1, 1, 1])
    }

    @Test(
        "operations reach the leader over a real connection with each kind of transport",
        .timeLimit(.minutes(10)),
        arguments: LeaseTransportKind.allCases
    )
    func connection(_ kind: LeaseTransportKind) async throws {
        let controllers = try await TestControllers(count: 3)
        let links = [controllers.links(0), controllers.links(1)]
        try await eventually { links[0].isConnected(to: 2) && links[1].isConnected(to: 1) }
        // Test with each of the two controllers as the leader. This makes a difference, because only one of them has
        // opened the connection.
        for (leader, follower) in [(links[0], links[1]), (links[1], links[0])] {
            let operations = FakeOperations()
            let receiver = RunningWorker(
                RaftForwarder(
                    routes: LeaseTransportKind.allCases.map { LeaseRoute($0, sending: .responses, over: leader) },
                    raft: FakeRaft(id: leader.local, leader: leader.local),
                    operations: operations,
                    clock: .engine
                )
            )
            let transport = LeaseTransportWorker(
                kind: kind,
                route: LeaseRoute(kind, sending: .requests, over: follower),
                clock: .engine
            )
            let running = RunningWorker(transport)
            let outcomes = Outcomes()
            let submission = Submission(operation: operation(claim("db")), deadline: .sinceBoot() + .seconds(50)) {
                outcomes.append($0)
            }
            // The receiver may not be ready yet. If it misses a request, the operation gets an outcome without reaching
            // the leader. In this case, submit the operation again.
            while operations.count == 0 {
                let before = outcomes.count
                transport.submit([submission], to: Leader(id: leader.local, address: ""))
                try await eventually { operations.count > 0 || outcomes.count > before }
            }
            let before = outcomes.count
            operations.submissions[0].reply(.applied(granted, index: 5))
            try await eventually { outcomes.count > before }
            #expect(outcomes.all.last == .applied(granted, index: 5))
            try await running.stop()
            try await receiver.stop()
        }
        for links in links { await links.close() }
        await controllers.close()
    }
}
