/// The outcome of one of several operations.
package struct IndexedOutcome: Sendable, Hashable {
    /// Identifies the operation for its receiver, for example by its position in a call; see `Submission.address`.
    package var index: Int
    package var outcome: OperationOutcome

    package init(index: Int, outcome: OperationOutcome) {
        self.index = index
        self.outcome = outcome
    }
}

/// Receives the outcomes of several submissions, for example of all submissions of one call. Thread-safe.
package protocol ReplyReceiver: AnyObject, Sendable {
    /// Whether submissions that are still queued can be dropped, because the client has disconnected. Always false for
    /// receivers that do not detect this.
    var isCancelled: Bool { get }
    /// Whether each grant must contain its holder. The default is true. See `OperationResult.completed(with:)`.
    var needsHolders: Bool { get }
    /// Receives the outcomes of some of the operations. In total, each operation and each read gets exactly one outcome.
    /// Called from any thread; must not block.
    ///
    /// Submissions that were applied with the same log entry usually get their outcomes together.
    func receive(_ outcomes: [IndexedOutcome])
}

extension ReplyReceiver {
    package var needsHolders: Bool { true }
}

/// The destination for the outcome of one operation.
package struct ReplyAddress: Sendable {
    fileprivate let receiver: any ReplyReceiver
    fileprivate let index: Int

    package init(_ receiver: any ReplyReceiver, index: Int) {
        self.receiver = receiver
        self.index = index
    }

    /// Creates an address that passes the outcome to the closure `reply`, which must not block.
    package init(cancellation: CancellationToken?, _ reply: @escaping @Sendable (OperationOutcome) -> Void) {
        self.init(ClosureReceiver(cancellation: cancellation, reply: reply), index: 0)
    }

    /// Creates an address that passes the outcome to all `addresses`.
    package init(_ addresses: [ReplyAddress]) { self.init(MultipleReceivers(addresses: addresses), index: 0) }

    /// Whether all receivers of the outcome are cancelled.
    package var isCancelled: Bool { self.receiver.isCancelled }

    package var needsHolders: Bool { self.receiver.needsHolders }

    /// Returns the address of a later operation of the same submission.
    package func advanced(by offset: Int) -> ReplyAddress { ReplyAddress(self.receiver, index: self.index + offset) }

    fileprivate func reply(_ outcome: OperationOutcome) {
        self.receiver.receive([IndexedOutcome(index: self.index, outcome: outcome)])
    }
}

/// Collects outcomes, so that consecutive outcomes for the same receiver are delivered together.
package struct ReplyBatcher: ~Copyable {
    private var receiver: (any ReplyReceiver)?
    private var outcomes: [IndexedOutcome] = []

    package init() {}

    /// Adds an outcome. It is delivered at the next `flush()`, or earlier when an outcome for another receiver is
    /// added.
    package mutating func reply(_ outcome: consuming OperationOutcome, to address: ReplyAddress) {
        if self.receiver !== address.receiver {
            self.flush()
            self.receiver = address.receiver
        }
        self.outcomes.append(IndexedOutcome(index: address.index, outcome: outcome))
    }

    /// Adds an outcome for each operation of a submission, in order.
    package mutating func reply(to submission: Submission, with outcome: () -> OperationOutcome) {
        self.reply(outcome(), to: submission.address)
        let first = submission.address.index
        for index in first + 1..<first + submission.count {
            self.outcomes.append(IndexedOutcome(index: index, outcome: outcome()))
        }
    }

    /// Delivers the collected outcomes. Call this after the last `reply`.
    package mutating func flush() {
        self.receiver?.receive(self.outcomes)
        self.receiver = nil
        self.outcomes.removeAll(keepingCapacity: true)
    }
}

extension Sequence<Submission> {
    /// Gives all submissions the same outcome.
    package func reply(_ outcome: OperationOutcome) {
        var batcher = ReplyBatcher()
        for submission in self { batcher.reply(to: submission) { outcome } }
        batcher.flush()
    }
}

private final class ClosureReceiver: ReplyReceiver {
    private let cancellation: CancellationToken?
    private let reply: @Sendable (OperationOutcome) -> Void

    init(cancellation: CancellationToken?, reply: @escaping @Sendable (OperationOutcome) -> Void) {
        self.cancellation = cancellation
        self.reply = reply
    }

    var isCancelled: Bool { self.cancellation?.isCancelled ?? false }

    func receive(_ outcomes: [IndexedOutcome]) { for outcome in outcomes { self.reply(outcome.outcome) } }
}

private final class MultipleReceivers: ReplyReceiver {
    private let addresses: [ReplyAddress]

    init(addresses: [ReplyAddress]) { self.addresses = addresses }

    var isCancelled: Bool { self.addresses.allSatisfy { $0.isCancelled } }

    func receive(_ outcomes: [IndexedOutcome]) {
        for outcome in outcomes {
            for address in self.addresses { address.reply(outcome.outcome) }
        }
    }
}
