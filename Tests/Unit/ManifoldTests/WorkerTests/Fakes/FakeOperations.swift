import HoldfastController
import HoldfastLeases
import HoldfastTestSupport
import HoldfastUtilities

/// A fake `OperationHub` (the queue through which lease operations reach Raft) that stores submissions, so that the
/// test can reply to them.
final class FakeOperations: OperationHub {
    var proposeBy: Duration { .zero }
    private let submitted = Locked<[Submission]>([])

    /// One submission for each operation and each read.
    var submissions: [Submission] { self.submitted.withLock { $0 } }
    var count: Int { self.submitted.withLock { $0.count } }

    /// Waits until `submissions` contains an element with this index, and returns it.
    func submission(_ index: Int) async throws -> Submission {
        try await eventually { self.count > index }
        return self.submissions[index]
    }

    func submit(_ submissions: [Submission]) { self.submitted.withLock { $0 += submissions } }
    func attach(_ consumer: any OperationConsumer) {}
    func detach(_ consumer: any OperationConsumer) {}

    func nextBatch(limit: Int, byteLimit: Int, now: Uptime) -> SubmissionBatch { SubmissionBatch() }
    func rejectAll(_ rejection: Rejection) {}
    var load: OperationLoad { OperationLoad() }
    var statistics: OperationStatistics { OperationStatistics() }
}
