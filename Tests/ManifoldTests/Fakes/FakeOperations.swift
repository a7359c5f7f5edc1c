import HoldfastResources
import LeaseQueue
import Leases
import NIOConcurrencyHelpers
import TestSupport
import Utilities

/// An operation hub that stores submissions, so that the test can reply to them. It splits bulk submissions.
final class FakeOperations: OperationHub {
    private let submitted = NIOLockedValueBox<[Submission]>([])
    private let currentLoad = NIOLockedValueBox(OperationLoad())

    var submissions: [Submission] { self.submitted.withLockedValue { $0 } }
    var count: Int { self.submitted.withLockedValue { $0.count } }

    /// Waits until `submissions` contains an element with this index, and returns it.
    func submission(_ index: Int) async throws -> Submission {
        try await eventually { self.count > index }
        return self.submissions[index]
    }

    func submit(_ submissions: [Submission]) { self.submitted.withLockedValue { $0 += submissions.splittingBulk() } }
    func attach(_ consumer: any OperationConsumer) {}
    func detach(_ consumer: any OperationConsumer) {}
    func needsLeaseExpiries(for more: [Submission]) -> Bool { true }

    func nextBatch(limit: Int, byteLimit: Int, now: Uptime) -> SubmissionBatch { SubmissionBatch() }
    func rejectAll(_ rejection: Rejection) {}
    var load: OperationLoad { self.currentLoad.withLockedValue { $0 } }
    func set(_ load: OperationLoad) { self.currentLoad.withLockedValue { $0 = load } }
    var statistics: OperationStatistics { OperationStatistics() }
}
