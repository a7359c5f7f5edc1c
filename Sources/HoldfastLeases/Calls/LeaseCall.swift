package import HoldfastUtilities

/// Identifies an account when controllers share their capacity among accounts. It is a hash of the account's name.
package typealias AccountID = UInt64

extension AccountID {
    /// The account for the operations of the controllers themselves.
    package static let controllers: AccountID = 0

    package init(accountName: String) {
        var hash = StableHash()
        hash.combine(accountName)
        self = hash.value
    }
}

/// The batch of operations that one client sent in one request. A single operation is a batch of one.
package struct LeaseCall: Sendable {
    /// The operations to perform. If an operation's deadline `notAfter` is zero, the lease manager chooses the
    /// deadline.
    package var operations: [LeaseOperation]
    package var account: AccountID
    /// Identifies the calling program: calls that probably come from the same program have the same number. Nil if the
    /// program is unknown.
    package var caller: UInt64?
    /// How long the call may take. Values of more than one minute are shortened to one minute.
    package var timeout: Duration
    /// This token is cancelled when the client disconnects. Operations that still wait in a queue on this controller
    /// are then dropped.
    package var cancellation: CancellationToken?
    /// Receives the operations and one outcome for each of them, in the same order. If the lease manager has set the
    /// `notAfter` of an operation, the operation contains the new value.
    ///
    /// Called exactly once, from any thread. Must not block.
    package var completion: @Sendable ([LeaseOperation], [OperationOutcome]) -> Void

    package init(
        operations: [LeaseOperation],
        account: AccountID = .controllers,
        caller: UInt64? = nil,
        timeout: Duration,
        cancellation: CancellationToken? = nil,
        completion: @escaping @Sendable ([LeaseOperation], [OperationOutcome]) -> Void
    ) {
        self.operations = operations
        self.account = account
        self.caller = caller
        self.timeout = timeout
        self.cancellation = cancellation
        self.completion = completion
    }
}
