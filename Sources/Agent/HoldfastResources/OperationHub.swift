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
    /// and `more` may not all fit into one log entry, or if it may reject some extensions because of overload.
    func needsLeaseExpiries(for more: [Submission]) -> Bool
    /// Whether a bulk submission can remain one element of a queue that is longer than one log entry. Cheap to call.
    ///
    /// False if it is so large that entries would remain partly empty, or if the queue may soon have to reject some of its extensions.
    func keepsWhole(_ submission: Submission) -> Bool
    /// Makes `consumer` the only consumer of the queue. Notifies it immediately if the queue is not empty.
    func attach(_ consumer: any OperationConsumer)
    /// Removes `consumer`. Does nothing if another consumer was attached after it.
    func detach(_ consumer: any OperationConsumer)
    /// Removes and returns the submissions for the next log entry. These are up to `limit` operations with up to
    /// `byteLimit` bytes in total, and all queued reads. The first operation is included even if it is larger than
    /// `byteLimit`.
    ///
    /// Call this only when the previous log entry has been applied or `hasLargeBatch` is true, because the queue estimates its
    /// throughput from the time between the calls.
    func nextBatch(limit: Int, byteLimit: Int, now: Uptime) -> SubmissionBatch
    /// Whether so many operations are queued that Raft should propose them before the previous log entry is applied. Cheap to read.
    ///
    /// False if they do not all fit into one entry. They then stay in the queue, where more urgent operations can overtake them.
    var hasLargeBatch: Bool { get }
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
    /// Called when a submission is added to the empty queue or makes `hasLargeBatch` true, and when this consumer is attached to a
    /// queue that is not empty. The call can come from any thread and must not block.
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
    package var hasLargeBatch: Bool { false }

    package func keepsWhole(_ submission: Submission) -> Bool { false }

    /// Queues submissions. Call this only on the leader. If `needsLeaseExpiries` returns true, this method first sets
    /// `Submission.leaseExpiry` from this controller's replica.
    package func submit(_ submissions: consuming [Submission], expiriesFrom raft: any RaftService, now: Uptime) {
        if self.needsLeaseExpiries(for: submissions) {
            submissions = submissions.flatMap { $0.parts(where: self.keepsWhole) }.flatMap {
                $0.withLeaseExpiries(from: raft, now: now, mayKeepWhole: self.keepsWhole($0))
            }
        }
        self.submit(submissions)
    }
}

extension Submission {
    /// Returns this submission with its `leaseExpiry`. Even with `mayKeepWhole`, splits a bulk submission if one of its leases can
    /// expire before `deadline`, so that the queue can propose the urgent extensions first.
    fileprivate func withLeaseExpiries(from raft: any RaftService, now: Uptime, mayKeepWhole: Bool) -> [Submission] {
        guard self.operationClass == .extend else { return [self] }
        let times = raft.read { state in self.operations.map { state.remainingMilliseconds(ofLeaseExtendedBy: $0) } }
        let expiries = times.map { remaining in
            // Use the deadline if the client does not hold the lease, or if the operation is a `resolve`. With `nil`, the queue
            // would propose this operation before all extensions.
            remaining.map { now + .milliseconds(Int64(clamping: $0)) } ?? self.deadline
        }
        if mayKeepWhole, let earliest = expiries.min(), earliest > self.deadline {
            var whole = self
            whole.leaseExpiry = earliest
            return [whole]
        }
        var singles = self.singles
        for index in singles.indices { singles[index].leaseExpiry = expiries[index] }
        return singles
    }
}
