import HoldfastResources
import Leases
import TestSupport
import Testing

@testable import LeaseManagerManifold

@Suite(.timeLimit(.minutes(1))) struct ExtensionWindowTests {
    private let test: ManagerUnderTest
    private let limit = ExtensionWindow<Int>.smallestLimit
    private let bulk = Submission.smallestBulk

    /// Starts a follower and fills its window: first with a call of the smallest bulk size, and then with a large one.
    init() async throws {
        self.test = try await ManagerUnderTest(leader: 2)
        let claims = [
            claim("long"), claim("short", for: 9_000), claim("urgent", for: 5_000),
            .claim(key("long", namespace: LeaseNamespace.singularController), holder: "a", milliseconds: 30_000),
            .claim(key("long", namespace: LeaseNamespace.session), holder: "a", milliseconds: 30_000),
        ]
        self.test.raft.apply(claims.enumerated().map { operation($1, id: UInt64(100_000 + $0)) }, clock: 10_000)
        try await self.call(extend("long"), timeout: .seconds(20))
        try await self.call(extend("long"), count: self.limit - self.bulk, timeout: .seconds(20))
        try #require(self.test.transport.count == self.limit)
    }

    /// The operations that were sent after those that fill the window.
    private var sent: [LeaseCommand] {
        self.test.transport.submitted.dropFirst(self.limit).compactMap(\.submission.operation?.command)
    }

    @discardableResult
    private func call(
        _ command: LeaseCommand,
        count: Int = Submission.smallestBulk,
        last: LeaseCommand? = nil,
        timeout: Duration = .seconds(4),
        caller: CancellationToken? = nil
    ) async throws -> Outcomes {
        let outcomes = Outcomes()
        let operations = (1...count).map { operation($0 == count ? last ?? command : command, id: UInt64($0)) }
        let call = LeaseCall(operations: operations, timeout: timeout, cancellation: caller) {
            for outcome in $1 { outcomes.append(outcome) }
        }
        self.test.manager.perform(call)
        try await self.test.advanceClock(by: .zero)
        return outcomes
    }

    private func grantCall(startingAt index: Int) async throws {
        self.test.transport.submitted[index..<index + self.bulk].map(\.submission).reply(.applied(granted, index: 8))
        try await self.test.advanceClock(by: .zero)
    }

    @Test("bulk extensions wait while the window is full, and the call with the earliest expiry is sent first")
    func order() async throws {
        try await self.call(extend("long"))
        let outcomes = try await self.call(extend("long"), last: extend("short"))
        #expect(self.sent.isEmpty && self.test.manager.statistics.waitingExtensions == 2 * self.bulk)
        try await self.grantCall(startingAt: 0)
        try #require(self.sent.count == self.bulk && self.sent.last == extend("short"))
        try await self.grantCall(startingAt: self.limit)
        #expect(self.sent.count == 2 * self.bulk && outcomes.count == self.bulk)
        try await self.test.stop()
    }

    @Test(
        "a call does not wait if one of its leases ends soon, is unknown, is a session or belongs to the controllers",
        arguments: [
            key("urgent"), key("unknown"), key("long", namespace: LeaseNamespace.session),
            key("long", namespace: LeaseNamespace.singularController),
        ]
    )
    func urgent(lease: LeaseKey) async throws {
        try await self.call(extend("long"), last: .extend(lease, holder: "a", milliseconds: 30_000))
        #expect(self.sent.count == self.bulk)
        try await self.test.stop()
    }

    @Test("a call does not wait if its time-out is a second or less")
    func shortTimeout() async throws {
        try await self.call(extend("long"), timeout: .seconds(1))
        try await self.call(extend("long"), timeout: .milliseconds(1_001))
        #expect(self.sent.count == self.bulk)
        try await self.test.stop()
    }

    @Test("a waiting call is rejected after three quarters of its time-out, and is never sent")
    func rejection() async throws {
        let outcomes = try await self.call(extend("long"))
        try await self.test.advanceClock(by: .milliseconds(2_750))
        #expect(outcomes.count == 0)
        try await self.test.advanceClock(by: .milliseconds(250))
        #expect(
            outcomes.all
                == Array(repeating: .rejected(Rejection(.overloaded, retryAfterMilliseconds: 1_000)), count: self.bulk)
        )
        try await self.grantCall(startingAt: 0)
        #expect(self.sent.isEmpty && self.test.manager.statistics.rejectedLocally == self.bulk)
        try await self.test.stop()
    }

    @Test("a waiting call is sent when it becomes urgent, and then counts towards the limit")
    func becomesUrgent() async throws {
        try await self.call(extend("short"), timeout: .seconds(20))
        try await self.call(extend("long"), timeout: .seconds(20))
        try await self.test.advanceClock(by: .milliseconds(3_750))
        #expect(self.sent.isEmpty)
        try await self.test.advanceClock(by: .milliseconds(250))
        #expect(self.sent.count == self.bulk)
        try await self.grantCall(startingAt: 0)
        #expect(self.sent.count == self.bulk)
        try await self.test.stop()
    }

    @Test(
        "during an election, overdue calls report no overload, and the new leader receives only the calls in the window"
    )
    func election() async throws {
        let overdue = try await self.call(extend("long"))
        try await self.call(extend("long"), timeout: .seconds(20))
        self.test.raft.lead(by: nil, term: 2)
        try await self.test.advanceClock(by: .seconds(3))
        #expect(overdue.all.last == .rejected(Rejection(.tryAgain)))
        self.test.raft.lead(by: 1, term: 3)
        try await eventually { self.test.raft.isCaughtUp }
        #expect(self.test.operations.count == self.limit)
        self.test.operations.submissions.reply(.applied(granted, index: 8))
        try await self.test.advanceClock(by: .zero)
        #expect(self.test.operations.count == self.limit + self.bulk)
        try await self.test.stop()
    }

    @Test("a waiting call ends when its client disconnects or the lease manager stops")
    func ending() async throws {
        let caller = CancellationToken()
        let abandoned = try await self.call(extend("short"), caller: caller)
        try await self.call(extend("long"))
        let stopped = try await self.call(extend("long"))
        caller.cancel()
        try await self.test.advanceClock(by: LeaseManagerWorker.checkInterval)
        try await self.grantCall(startingAt: 0)
        #expect(abandoned.all.last == .rejected(Rejection(.abandoned)) && self.sent.last == extend("long"))
        try await self.test.stop()
        #expect(stopped.all.last == .rejected(Rejection(.stopping)) && self.sent.count == self.bulk)
    }

    @Test("guarantee 5: while extensions wait, a controller accepts only a few bulk claims")
    func claims() async throws {
        try await self.call(extend("long"))
        try await self.call(claim("new"), count: 64 - self.bulk)
        #expect(!self.test.rejectsBulkClaims())
        try await self.call(claim("new"))
        #expect(self.test.rejectsBulkClaims())
        try await self.grantCall(startingAt: 0)
        #expect(!self.test.rejectsBulkClaims())
        try await self.test.stop()
    }

    @Test("the limit is the number of extensions that were applied in the last half second, if that is larger")
    func followsThroughput() async throws {
        try await self.call(extend("urgent"))
        self.test.transport.submitted.map(\.submission).reply(.applied(granted, index: 8))
        try await self.call(extend("long"), count: self.limit)
        for hasSpace in [false, true, true, false] {
            #expect(self.test.manager.calls.hasSpaceForExtensions == hasSpace)
            try await self.test.advanceClock(by: LeaseManagerWorker.checkInterval)
        }
        try await self.test.stop()
    }

    @Test("neither a late check nor extensions that fail raise the limit", arguments: [true, false])
    func limitStays(isLate: Bool) async throws {
        try await self.test.advanceClock(by: LeaseManagerWorker.checkInterval)
        try await self.call(extend("urgent"))
        self.test.transport.submitted.map(\.submission).reply(.applied(isLate ? granted : .notHeld, index: 8))
        try await self.call(extend("long"), count: self.limit)
        try await self.test.advanceClock(by: LeaseManagerWorker.checkInterval * (isLate ? 2 : 1))
        #expect(!self.test.manager.calls.hasSpaceForExtensions)
        try await self.test.stop()
    }

    @Test("even a very high throughput does not raise the limit above 12,000")
    func largestLimit() async throws {
        var window = ExtensionWindow<Int>()
        window.ended(0, applied: 100_000)
        window.tick(now: .zero)
        let decisions = [11_999, 1, 1].enumerated().map {
            window.add($0, count: $1, leaseExpiry: .seconds(30), rejectAt: .seconds(3), now: .zero)
        }
        #expect(decisions == [.send, .send, .wait])
        try await self.test.stop()
    }

    @Test("the number of waiting extensions is limited")
    func waitingLimit() async throws {
        try await self.call(extend("long"))
        #expect(try await self.call(extend("long"), count: ExtensionWindow<Int>.waitingLimit - self.bulk).count == 0)
        #expect(try await self.call(extend("long")).count == self.bulk)
        try await self.grantCall(startingAt: 0)
        #expect(try await self.call(extend("long")).count == 0)
        try await self.test.stop()
    }
}
