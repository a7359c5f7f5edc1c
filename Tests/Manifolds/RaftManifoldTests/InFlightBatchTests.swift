import HoldfastResources
import Leases
import Testing
import Utilities

@testable import RaftManifold

@Suite struct InFlightBatchTests {
    @Test("each operation receives its own result, and reads receive only the index")
    func results() {
        let outcomes = Locked<[String: OperationOutcome]>([:])
        func submission(_ name: String, isRead: Bool = false) -> Submission {
            let operation = LeaseOperation(
                id: OperationID(high: 0, low: 0),
                notAfter: .zero,
                command: .revoke(LeaseKey(namespace: "", model: "", name: ""), holder: nil, force: false)
            )
            return Submission(operation: isRead ? nil : operation, deadline: .zero) { outcome in
                outcomes.withLock { $0[name] = outcome }
            }
        }
        let batch = InFlightBatch(
            tag: 1,
            proposedAt: .zero,
            submissions: [submission("a"), submission("read", isRead: true), submission("b")]
        )
        batch.reply([.revoked, .notHeld], index: 7)
        #expect(
            outcomes.withLock { $0 } == [
                "a": .applied(.revoked, index: 7), "b": .applied(.notHeld, index: 7), "read": .applied(nil, index: 7),
            ]
        )
    }

    @Test("the operations of a bulk submission receive consecutive results")
    func bulk() {
        let outcomes = Locked<[OperationOutcome]>([])
        let address = ReplyAddress(cancellation: nil) { outcome in outcomes.withLock { $0.append(outcome) } }
        let operation = LeaseOperation(
            id: OperationID(high: 0, low: 0),
            notAfter: .zero,
            command: .extend(key("a"), holder: "x", milliseconds: 1_000)
        )
        let bulk = Submission.submissions(
            for: ArraySlice(repeating: operation, count: 16),
            deadline: .zero,
            address: address
        )
        let results = (0..<32).map { OperationResult.revoking(remainingMilliseconds: $0) }
        InFlightBatch(tag: 1, proposedAt: .zero, submissions: bulk + bulk).reply(results, index: 7)
        #expect(outcomes.withLock { $0 } == results.map { .applied($0, index: 7) })
    }

    @Test("if the leader's clock is started again in the same term, it continues")
    func clock() {
        var clock = LeaderClock()
        #expect(clock.globalTime(at: .seconds(1)) == nil)
        clock.start(term: 3, globalTime: GlobalTime(milliseconds: 500), now: .seconds(10))
        clock.start(term: 3, globalTime: GlobalTime(milliseconds: 700), now: .seconds(11))
        #expect(clock.globalTime(at: .seconds(11)) == GlobalTime(milliseconds: 1_500))
        clock.start(term: 5, globalTime: GlobalTime(milliseconds: 900), now: .seconds(60))
        #expect(clock.globalTime(at: .seconds(61)) == GlobalTime(milliseconds: 1_900))
    }
}
