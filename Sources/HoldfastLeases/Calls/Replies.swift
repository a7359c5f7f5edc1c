/// The outcome of one operation, with an index that shows to which of several operations it belongs.
package struct IndexedOutcome: Sendable, Hashable {
    /// Identifies the operation for its receiver, for example by its position in a call; see `Submission.address`.
    package var index: Int
    package var outcome: OperationOutcome

    package init(index: Int, outcome: OperationOutcome) {
        self.index = index
        self.outcome = outcome
    }
}

/// Receives the outcomes of many submitted operations, exactly one outcome per operation. The outcomes of operations in
/// the same log entry usually arrive together.
package final class ReplyReceiver: Sendable {
    fileprivate let receive: @Sendable ([IndexedOutcome]) -> Void

    /// - Parameter receive: called from any thread. It must not block.
    package init(_ receive: @escaping @Sendable ([IndexedOutcome]) -> Void) { self.receive = receive }
}

/// The destination for the outcome of one operation.
package struct ReplyAddress: Sendable {
    fileprivate let receiver: ReplyReceiver
    fileprivate let index: Int

    package init(_ receiver: ReplyReceiver, index: Int) {
        self.receiver = receiver
        self.index = index
    }

}

/// Collects outcomes, so that each receiver gets all of its outcomes together.
package struct ReplyBatcher: Sendable {
    private var groups: [(receiver: ReplyReceiver, outcomes: [IndexedOutcome])] = []
    private var positions: [ObjectIdentifier: Int] = [:]

    package init() {}

    /// Collects the same outcome for all submissions.
    package init(_ outcome: OperationOutcome, to submissions: [Submission]) {
        for submission in submissions { self.reply(outcome, to: submission.address) }
    }

    package mutating func reply(_ outcome: consuming OperationOutcome, to address: ReplyAddress) {
        let id = ObjectIdentifier(address.receiver)
        let position = self.positions[id] ?? self.groups.count
        if position == self.groups.count {
            self.positions[id] = position
            self.groups.append((address.receiver, []))
        }
        self.groups[position].outcomes.append(IndexedOutcome(index: address.index, outcome: outcome))
    }

    /// Delivers the collected outcomes. Do not call this while holding a lock.
    package consuming func flush() { for (receiver, outcomes) in self.groups { receiver.receive(outcomes) } }
}

extension [Submission] {
    /// Gives all submissions the same outcome.
    package func reply(_ outcome: OperationOutcome) { ReplyBatcher(outcome, to: self).flush() }

    /// Delivers the results of the log entry at `index`. `results` has one element for each submission that is not a
    /// read.
    package func reply(_ results: [OperationResult], index: UInt64) {
        var batcher = ReplyBatcher()
        var results = results.makeIterator()
        for submission in self {
            batcher.reply(
                .applied(submission.operation == nil ? nil : results.next(), index: index),
                to: submission.address
            )
        }
        batcher.flush()
    }
}
