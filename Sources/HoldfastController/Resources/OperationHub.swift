package import HoldfastLeases
package import HoldfastUtilities

/// The queue between the workers that submit operations and the Raft worker that proposes them. Thread-safe.
///
/// The worker of this queue requires no other worker, so the lease manager and Raft can both depend on it. Operations
/// that are submitted while Raft is not running wait in the queue until Raft runs or their deadline passes.
package protocol OperationHub: Sendable {
    /// Queues submissions. Each operation and each read receives exactly one outcome.
    func submit(_ submissions: [Submission])
    /// Makes `consumer` the only consumer of the queue. Notifies it immediately if the queue is not empty.
    func attach(_ consumer: any OperationConsumer)
    /// Removes `consumer`. Does nothing if another consumer was attached after it.
    func detach(_ consumer: any OperationConsumer)
    /// Removes and returns the submissions for the next log entry. These are up to `limit` operations with up to
    /// `byteLimit` bytes in total, and all queued reads. The first operation is included even if it is larger than
    /// `byteLimit`.
    ///
    /// Call this only when the leader is ready to propose another log entry, as `Proposer` decides. The queue estimates
    /// the leader's throughput from the time between the calls.
    func nextBatch(limit: Int, byteLimit: Int, now: Uptime) -> SubmissionBatch
    /// The number of queued operations and reads. Cheap to read.
    var count: Int { get }
    /// The time until which the queued operations may wait for others.
    var proposeBy: Uptime { get }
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
    /// Called when a submission is added to the empty queue or makes `proposeBy` earlier, and when this consumer is
    /// attached to a queue that is not empty. The call can come from any thread and must not block.
    func operationsAvailable()
}
