import HoldfastLeases
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import HoldfastController
@testable import HoldfastManifolds

@Suite(.timeLimit(.minutes(10))) struct RaftForwarderTests {
    private let clock = VirtualClock()
    private let route = TestRoute()
    private let operations = FakeOperations()
    private let responses: AsyncStream<LeaseResponse>
    private let received: AsyncStream<LeaseResponse>.Continuation

    init() { (self.responses, self.received) = AsyncStream.makeStream() }

    /// Starts a `RaftForwarder` on controller 1. Its responses to controller 2 are added to `responses`.
    private func start(_ raft: FakeRaft = FakeRaft(id: 1, leader: 1)) async throws -> RunningWorker {
        let worker = RunningWorker(
            RaftForwarder(
                routes: [self.route.leader],
                raft: raft,
                operations: self.operations,
                clock: self.clock
            )
        )
        _ = self.route.follower.receive { messages, _ in
            for message in messages { self.received.yield(try LeaseResponse(decoding: message)) }
        }
        try await eventually { self.route.isComplete }
        return worker
    }

    private func request(_ commands: [LeaseCommand?], id: UInt64 = 1, remaining: UInt32 = 700) {
        let items = commands.enumerated().map { index, command in
            LeaseRequest.Item(
                operation: command.map { operation($0, id: UInt64(index)) },
                account: 7,
                remainingMilliseconds: remaining
            )
        }
        _ = self.route.follower.send(LeaseRequest(id: id, items: items).encoded, 1)
    }

    private func response() async throws -> LeaseResponse {
        try #require(await self.responses.first { _ in true })
    }

    @Test("operations are submitted with their remaining time, and each outcome is returned when it is known")
    func outcomes() async throws {
        let worker = try await self.start()
        self.request([claim("a"), nil], id: 9)
        let submissions = self.operations.submissions
        #expect(submissions.map { $0.operation?.command } == [claim("a"), nil])
        #expect(submissions.map(\.account) == [7, 7])
        #expect(submissions.map(\.deadline) == Array(repeating: self.clock.now + .milliseconds(700), count: 2))
        submissions[1].reply(.rejected(Rejection(.overloaded, retryAfterMilliseconds: 10)))
        let first = try await self.response()
        #expect(first.id == 9)
        #expect(
            first.outcomes
                == [.init(index: 1, outcome: .rejected(Rejection(.overloaded, retryAfterMilliseconds: 10)))]
        )
        submissions[0].reply(.applied(granted, index: 5))
        #expect(try await self.response().outcomes == [.init(index: 0, outcome: .applied(granted, index: 5))])
        try await worker.stop()
    }

    @Test("each of several consecutive reads gets its own outcome")
    func consecutiveReads() async throws {
        let worker = try await self.start()
        self.request([nil, nil, claim("a")])
        self.operations.submissions.reply(.rejected(Rejection(.tryAgain)))
        #expect(try await self.response().outcomes.map(\.index) == [0, 1, 2])
        try await worker.stop()
    }

    @Test(
        "guarantee 3: a query about a request submits nothing, and gets a response only if that request is not pending"
    )
    func questions() async throws {
        let worker = try await self.start()
        self.request([claim("a")], id: 1)
        self.request([], id: 1)
        self.request([], id: 2)
        // A request without operations asks whether the earlier request with the same id is still pending. Request 1 is
        // still pending, so the question about it gets no response. The first response is therefore for request 2.
        #expect(try await self.response() == LeaseResponse(id: 2, outcomes: []))
        self.operations.submissions[0].reply(.applied(granted, index: 5))
        #expect(try await self.response().outcomes.count == 1)
        self.request([], id: 1)
        #expect(try await self.response() == LeaseResponse(id: 1, outcomes: []))
        #expect(self.operations.count == 1)
        try await worker.stop()
    }

    @Test("a controller that is not the leader rejects all operations, and names the leader")
    func notLeader() async throws {
        let raft = FakeRaft(id: 1, leader: 3)
        let worker = try await self.start(raft)
        self.request([claim("a")])
        let rejection = Rejection(.notLeader, leader: raft.status.leader)
        #expect(try await self.response().outcomes == [.init(index: 0, outcome: .rejected(rejection))])
        #expect(self.operations.count == 0 && rejection.leader?.id == 3)
        try await worker.stop()
    }

    @Test("no operation waits longer than a minute")
    func limits() async throws {
        let worker = try await self.start()
        self.request([claim("a"), claim("b")], id: 1, remaining: .max)
        #expect(self.operations.submissions[0].deadline == self.clock.now + .seconds(60))
        try await worker.stop()
    }

    @Test("outcomes are still returned after the worker has stopped")
    func stopped() async throws {
        let worker = try await self.start()
        self.request([claim("a")])
        try await worker.stop()
        self.operations.submissions[0].reply(.rejected(Rejection(.stopping)))
        #expect(try await self.response().outcomes == [.init(index: 0, outcome: .rejected(Rejection(.stopping)))])
    }
}
