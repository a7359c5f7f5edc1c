package import LeaseQueue
package import Leases
package import Utilities

/// The queue between the workers that submit operations and the Raft worker that proposes them. Thread-safe.
///
/// The worker of this queue requires no other worker, so the lease manager and Raft can both depend on it. Operations
/// that are submitted while Raft is not running wait in the queue until Raft runs or their deadline passes.
package protocol OperationHub: Sendable {
    /// Queues submissions. Each operation and each read receives exactly one outcome.
    func submit(_ submissions: [Submission])
    /// Whether the caller should set `Submission.leaseExpiry` for the extensions in `more` before it submits them.
    /// Cheap to call.
    ///
    /// The queue uses these times to propose the most urgent extensions first. It needs them if the queued submissions
    /// and `more` may not all fit into one log entry, or if it rejects some extensions because of overload.
    func needsLeaseExpiries(for more: [Submission]) -> Bool
    /// Makes `consumer` the only consumer of the queue. Notifies it immediately if the queue is not empty.
    func attach(_ consumer: any OperationConsumer)
    /// Removes `consumer`. Does nothing if another consumer was attached after it.
    func detach(_ consumer: any OperationConsumer)
    /// Removes and returns the submissions for the next log entry. These are up to `limit` operations with up to
    /// `byteLimit` bytes in total, and all queued reads. The first operation is included even if it is larger than
    /// `byteLimit`.
    ///
    /// Call this only when the previous log entry has been applied, because the queue estimates its throughput from the
    /// time between the calls.
    func nextBatch(limit: Int, byteLimit: Int, now: Uptime) -> SubmissionBatch
    /// Rejects everything that is queued. Raft calls this on a follower, because only the leader can propose log
    /// entries.
    func rejectAll(_ rejection: Rejection)
    /// Which operations the queue accepts at present, and which it rejects because of overload. Cheap to read.
    var load: OperationLoad { get }
    /// The counters and the current length of the queue. Cheap to read.
    var statistics: OperationStatistics { get }
}

/// Takes operations from the `OperationHub` and proposes them as log entries.
package protocol OperationConsumer: AnyObject, Sendable {
    /// Called when a submission is added to the empty queue, and when this consumer is attached to a queue that is not
    /// empty. The call can come from any thread and must not block.
    func operationsAvailable()
}

/// The submissions for one log entry.
package struct SubmissionBatch: Sendable {
    /// First the operations, in the order in which they must be applied, and then the reads.
    package var submissions: [Submission]
    /// The duration to grant for extensions, in percent of the requested duration. If there are too many
    /// extensions, it can be more than 100, so that holders renew their leases less often.
    package var durationPercent = 100

    package init(submissions: [Submission] = []) { self.submissions = submissions }

    package var operationCount: Int {
        self.submissions.indices.reduce(0) { $0 + self.submissions[$1].operations.count }
    }
    package var readCount: Int { self.submissions.indices.count { self.submissions[$0].isRead } }
}

extension OperationHub {
    /// Queues submissions. Call this only on the leader. If `needsLeaseExpiries` returns true, this method first sets
    /// `Submission.leaseExpiry` from this controller's replica.
    package func submit(_ submissions: consuming [Submission], expiriesFrom raft: any RaftService, now: Uptime) {
        if self.needsLeaseExpiries(for: submissions) { setLeaseExpiries(of: &submissions, from: raft, now: now) }
        self.submit(submissions)
    }
}

private func setLeaseExpiries(of submissions: inout [Submission], from raft: any RaftService, now: Uptime) {
    guard submissions.contains(where: { $0.operationClass == .extend }) else { return }
    submissions = submissions.splittingBulk()
    raft.read { state in
        for index in submissions.indices {
            guard let operation = submissions[index].operation, operation.operationClass == .extend else { continue }
            if case .extend(let key, let holder, _) = operation.command,
                let remaining = state.remainingMilliseconds(of: key, heldBy: holder)
            {
                submissions[index].leaseExpiry = now + .milliseconds(Int64(clamping: remaining))
            } else {
                // There is no lease expiry, because the client does not hold the lease or the operation is a `resolve`.
                // Use the deadline instead. With `nil`, the queue would propose this operation before all extensions.
                submissions[index].leaseExpiry = submissions[index].deadline
            }
        }
    }
}
