package import HoldfastUtilities

/// Operations and reads that a controller sends to the leader.
///
/// A request without items is a question: is the leader still working on the earlier request with the same id? If so,
/// the leader ignores the question, and later sends the outcomes of the earlier request. Otherwise, the leader sends a
/// response without outcomes.
package struct LeaseRequest: Hashable, Sendable {
    package struct Item: Hashable, Sendable {
        /// The operation to apply, or `nil` for a linearizable read.
        package var operation: LeaseOperation?
        package var account: AccountID
        /// The time from sending the request to the deadline of this item. The deadline itself is not sent, because the
        /// clocks of the controllers differ.
        package var remainingMilliseconds: UInt32

        package init(operation: LeaseOperation?, account: AccountID = .controllers, remainingMilliseconds: UInt32) {
            self.operation = operation
            self.account = account
            self.remainingMilliseconds = remainingMilliseconds
        }
    }

    /// The maximum number of items in one request.
    package static let countLimit = 1_024

    /// The id of the request. It is unique among the requests of one controller.
    package var id: UInt64
    package var items: [Item]

    package init(id: UInt64, items: [Item]) {
        self.id = id
        self.items = items
    }

    /// Returns the submissions that the leader adds to its queue. `state` is the leader's replica.
    package func submissions(replyingTo receiver: ReplyReceiver, state: borrowing LeaseState, now: Uptime)
        -> [Submission]
    {
        self.items.enumerated().map { index, item in
            Submission(
                operation: item.operation,
                account: item.account,
                assessment: state.assess(item.operation),
                deadline: now + min(.milliseconds(Int64(item.remainingMilliseconds)), Outbox.longestTimeout),
                address: ReplyAddress(receiver, index: index)
            )
        }
    }
}

/// Outcomes of some operations and reads of a request, sent as soon as they are known.
package struct LeaseResponse: Hashable, Sendable {
    /// The id of the request.
    package var id: UInt64
    /// Each outcome contains the position of its operation or read in the request. If the list is empty, the leader is
    /// not working on the request, for example because it never arrived or all its outcomes were sent before.
    package var outcomes: [IndexedOutcome]

    package init(id: UInt64, outcomes: [IndexedOutcome]) {
        self.id = id
        self.outcomes = outcomes
    }
}
