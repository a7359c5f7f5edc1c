import Consensus
import HoldfastResources
import Leases
import Utilities

/// The operations and reads that wait for the log entry in flight. At most one log entry is in flight at a time.
struct InFlightBatch {
    /// Identifies the batch. `Node` returns it together with the result of the proposal.
    let tag: UInt64
    let proposedAt: Uptime
    private var operations: [ReplyAddress] = []
    private var reads: [ReplyAddress] = []

    init(_ submissions: [Submission], tag: UInt64, now: Uptime) {
        self.tag = tag
        self.proposedAt = now
        self.operations.reserveCapacity(submissions.count)
        for index in submissions.indices {
            let address = submissions[index].address
            if submissions[index].isRead {
                self.reads.append(address)
            } else {
                self.operations.append(address)
            }
        }
    }

    /// Sends the results of the applied log entry to the callers.
    ///
    /// - Parameter results: one result for each operation, or `nil` if the entry could not be decoded. Such an entry
    ///   changes nothing on any controller, so the operations are rejected.
    func reply(_ results: [OperationResult]?, index: LogIndex) {
        var batcher = ReplyBatcher()
        for (position, address) in self.operations.enumerated() {
            if let results {
                batcher.reply(.applied(results[position], index: index), to: address)
            } else {
                batcher.reply(.rejected(Rejection(.tryAgain)), to: address)
            }
        }
        for address in self.reads { batcher.reply(.applied(nil, index: index), to: address) }
        batcher.flush()
    }

    /// Sends the same outcome to the callers of all operations and reads.
    func reply(_ outcome: OperationOutcome) {
        var batcher = ReplyBatcher()
        for address in self.operations + self.reads { batcher.reply(outcome, to: address) }
        batcher.flush()
    }
}
