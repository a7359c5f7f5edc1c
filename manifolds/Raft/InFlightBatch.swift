import Consensus
import HoldfastResources
import Leases
import Utilities

/// The operations and reads that wait for one log entry, which is proposed but not applied yet.
struct InFlightBatch {
    /// Identifies the batch. `Node` returns it together with the result of the proposal.
    let tag: UInt64
    let proposedAt: Uptime
    let submissions: [Submission]

    /// Sends the results of the applied log entry to the callers.
    ///
    /// - Parameter results: one result for each operation.
    func reply(_ results: [OperationResult], index: LogIndex) {
        var batcher = ReplyBatcher()
        var position = 0
        for submission in self.submissions {
            guard !submission.isRead else {
                batcher.reply(.applied(nil, index: index), to: submission.address)
                continue
            }
            let needsHolders = submission.address.needsHolders
            var operations = needsHolders ? submission.operations.makeIterator() : nil
            batcher.reply(to: submission) {
                var result = results[position]
                position += 1
                if let operation = operations?.next() { result = result.completed(with: operation) }
                return .applied(result, index: index)
            }
        }
        batcher.flush()
    }
}
