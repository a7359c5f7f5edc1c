import HoldfastResources
import LeaseQueue
import Leases
import TestSupport
import Utilities

/// An operation hub that stores submissions, so that the test can reply to them.
final class FakeOperations: OperationHub {
    private let submitted = Locked<[Submission]>([])
    private let currentLoad = Locked(OperationLoad())

    /// One submission for each operation and each read.
    var submissions: [Submission] { self.submitted.withLock { $0.flatMap(\.singles) } }
    var count: Int { self.submitted.withLock { $0.reduce(0) { $0 + $1.count } } }
    /// The number of operations in each bulk submission.
    var bulkCounts: [Int] { self.submitted.withLock { $0.filter(\.isBulk).map(\.count) } }

    /// Waits until `submissions` contains an element with this index, and returns it.
    func submission(_ index: Int) async throws -> Submission {
        try await eventually { self.count > index }
        return self.submissions[index]
    }

    func submit(_ submissions: [Submission]) { self.submitted.withLock { $0 += submissions } }
    func attach(_ consumer: any OperationConsumer) {}
    func detach(_ consumer: any OperationConsumer) {}
    /// Returns false if there is a bulk submission, because it would otherwise be split.
    func needsLeaseExpiries(for more: [Submission]) -> Bool { !more.contains(where: \.isBulk) }

    func nextBatch(limit: Int, byteLimit: Int, now: Uptime) -> SubmissionBatch { SubmissionBatch() }
    func rejectAll(_ rejection: Rejection) {}
    var load: OperationLoad { self.currentLoad.withLock { $0 } }
    func set(_ load: OperationLoad) { self.currentLoad.withLock { $0 = load } }
    var statistics: OperationStatistics { OperationStatistics() }
}
