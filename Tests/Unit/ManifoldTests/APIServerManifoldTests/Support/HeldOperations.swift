import HoldfastController
import HoldfastLeases
import HoldfastUtilities

/// A fake `OperationHub` (the queue through which lease operations reach Raft) that stores the submitted operations, so
/// that a test can reply to them later. If `isRefused` returns `true` for an operation, the hub rejects it immediately
/// instead.
final class HeldOperations: OperationHub {
    var proposeBy: Duration { .zero }
    private struct State: Sendable {
        var held: [Submission] = []
        var submitted = 0
    }

    private let state = Locked(State())
    private let isRefused: @Sendable (Submission) -> Bool
    let load = OperationLoad(claimRetryAfterMilliseconds: 40, admittedBuckets: 100, durationPercent: 150)

    init(refusing isRefused: @escaping @Sendable (Submission) -> Bool = { _ in false }) { self.isRefused = isRefused }

    var held: [Submission] { self.state.withLock { $0.held } }
    var submitted: Int { self.state.withLock { $0.submitted } }

    /// Waits until at least `count` operations are stored, and returns all stored operations.
    func held(_ count: Int) async -> [Submission] {
        while self.held.count < count, !Task.isCancelled { await Task.yield() }
        return self.held
    }

    func submit(_ submissions: [Submission]) {
        self.state.withLock { $0.submitted += submissions.count }
        for submission in submissions {
            if self.isRefused(submission) {
                submission.reply(.rejected(Rejection(.overloaded, retryAfterMilliseconds: 40)))
            } else {
                self.state.withLock { $0.held.append(submission) }
            }
        }
    }

    func attach(_ consumer: any OperationConsumer) {}
    func detach(_ consumer: any OperationConsumer) {}
    var count: Int { self.held.count }

    func nextBatch(limit: Int, byteLimit: Int, now: Uptime) -> SubmissionBatch { SubmissionBatch() }
    func rejectAll(_ rejection: Rejection) {}
    var statistics: OperationStatistics { OperationStatistics() }
}
