import HoldfastConsensus
import HoldfastUtilities

/// Identifies one operation. The client can choose the id. Otherwise, the controller that receives the call chooses it.
/// If the outcome of an operation is unknown, the operation can be sent again with the same id.
package struct OperationID: Hashable, Sendable {
    package var high: UInt64
    package var low: UInt64

    package init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    /// Compares the ids as 128-bit numbers.
    static func < (left: OperationID, right: OperationID) -> Bool {
        (left.high, left.low) < (right.high, right.low)
    }
}

/// The number that a free lease gets when it is granted. Extensions keep the token. Each token is larger than all
/// earlier tokens of the cluster. So a service can recognize and reject the requests of an earlier holder.
package struct FencingToken: Hashable, Comparable, Sendable {
    /// Always less than 2^53, because some JSON readers cannot represent larger whole numbers exactly.
    package var rawValue: UInt64

    static let largest: UInt64 = (1 << 53) - 1

    package init(_ rawValue: UInt64) { self.rawValue = rawValue }

    package static func < (left: FencingToken, right: FencingToken) -> Bool { left.rawValue < right.rawValue }
}

/// A change of the replicated state. Durations are in milliseconds. A claim or a candidacy with the duration 0 lasts as
/// long as the holder's session; see `LeaseNamespace.session`.
///
/// The enum is `indirect`, because commands are copied many times before they are written to the log. Copying one
/// reference is cheaper than retaining up to four strings.
package indirect enum LeaseCommand: Hashable, Sendable {
    /// Grants a free lease to `holder` for at least `milliseconds`. If `holder` already has the lease, extends it
    /// without changing its fencing token. The command has no effect while another holder has the lease, or while a
    /// revoked lease has not ended yet.
    case claim(LeaseKey, holder: Holder, milliseconds: UInt64)
    /// Claims a lease like `claim`. If another client holds the lease, `holder` becomes a *candidate* and waits for it.
    ///
    /// When the lease becomes free, the candidate with the highest priority gets it. If several candidates have that
    /// priority, the one that has waited longest gets it. This candidate's lease ends when its candidacy would have
    /// ended. To remain a candidate for longer, repeat the command. To withdraw, send a `revoke` with the same
    /// `holder`.
    ///
    /// If the operation names the current holder's fencing token, the candidate is a *standby*. Its candidacy is
    /// shortened to `LeaseLimits.standbyGrantMilliseconds` when the current holder's tenure ends. So a standby can have
    /// a long candidacy, and still blocks the lease only briefly if it was killed.
    ///
    /// - Parameters:
    ///   - priority: from 0 to 100.
    ///   - requestsHandover: if true, and the current holder has a lower priority, its lease is revoked: the lease
    ///     cannot be extended any more, and ends when its time has passed or when its holder revokes it.
    case candidate(LeaseKey, holder: Holder, milliseconds: UInt64, priority: UInt8, requestsHandover: Bool)
    /// Extends a lease, so that its remaining time is at least `milliseconds`. This never shortens the lease. The
    /// command has no effect if `holder` does not hold the lease, or if an operator has revoked it.
    case extend(LeaseKey, holder: Holder, milliseconds: UInt64)
    /// Ends a lease. There are two cases:
    ///
    /// - If `holder` is set, the holder gives up its lease, which ends immediately.
    /// - If `holder` is nil, an operator of the cluster revokes the lease. With `force`, the lease ends immediately.
    ///   Without it, the lease cannot be extended any more, and ends when its granted time has passed.
    case revoke(LeaseKey, holder: Holder?, force: Bool)
    /// Adds a pin that belongs to `entity`. A lease with at least one pin does not expire, unless an operator revokes
    /// the lease.
    case pin(LeaseKey, entity: String)
    /// Removes the pin that belongs to `entity`. If `entity` is nil, removes all pins of the lease, which is meant for
    /// operators.
    case unpin(LeaseKey, entity: String?)
    /// Finds out whether another operation was applied. The arguments are the key, the id and the `notAfter` of that
    /// operation. If the result is `Resolution.never`, the operation was not applied and never will be, even if a copy
    /// of it arrives later.
    ///
    /// If the client has sent the operation several times with different values of `notAfter`, pass the latest value.
    /// Otherwise, a copy with a later `notAfter` could still be applied.
    case resolve(LeaseKey, OperationID, notAfter: GlobalTime)
    /// Sets or removes an account. `version` is the `AccountTable.version` on which the change is based. If another
    /// command has changed the table first, this command has no effect, and its result is `notHeld`.
    case changeAccount(String, to: StoredAccount?, version: UInt64)
    /// Gives an account a new secret token, under the same condition as `changeAccount`. The previous token, whose hash
    /// is `oldHash`, stays valid for another `milliseconds` of global time.
    case rotateToken(String, to: StoredAccount, oldHash: String, milliseconds: UInt64, version: UInt64)
    /// Adds or removes a model. The command has no effect unless `version` is the current `AccountTable.version`. A
    /// removal also has none while the model has held or pinned leases.
    case changeModel(String, to: StoredModel?, version: UInt64)
    /// Changes the cluster's `Restoration`. The result is `notHeld` if that has no effect.
    case changeRestoration(Restoration.Change)
    /// Creates, replaces or removes a record. The result is `notHeld` unless the record has the value `previous`, which
    /// is nil for a missing record.
    case replaceRecord(LeaseKey, previous: String?, with: StoredRecord?)

    /// The lease or the record of the command, if it has one.
    package var key: LeaseKey? {
        switch self {
        case .claim(let key, _, _), .candidate(let key, _, _, _, _), .extend(let key, _, _), .revoke(let key, _, _),
            .pin(let key, _), .unpin(let key, _), .resolve(let key, _, _), .replaceRecord(let key, _, _):
            key
        case .changeAccount, .rotateToken, .changeModel, .changeRestoration: nil
        }
    }

    /// The duration of a claim, a candidacy or an extension, or nil for all other commands.
    var milliseconds: UInt64? {
        switch self {
        case .claim(_, _, let milliseconds), .candidate(_, _, let milliseconds, _, _), .extend(_, _, let milliseconds):
            milliseconds
        case .revoke, .pin, .unpin, .resolve, .changeAccount, .rotateToken, .changeModel, .changeRestoration,
            .replaceRecord:
            nil
        }
    }
}

/// A lease command with the information that replicas need to apply it at most once.
package struct LeaseOperation: Hashable, Sendable {
    package var id: OperationID
    /// The last global time at which the operation can be applied. The result of the operation is stored until this
    /// time, and then for another `LeaseLimits.resolveWindowMilliseconds`.
    package var notAfter: GlobalTime
    package var command: LeaseCommand
    /// If this is set, the command has no effect unless the lease has this fencing token. So a delayed extension or
    /// revoke does no harm if the same holder has meanwhile lost the lease and claimed it again.
    package var token: FencingToken?

    package init(id: OperationID, notAfter: GlobalTime, command: LeaseCommand, token: FencingToken? = nil) {
        self.id = id
        self.notAfter = notAfter
        self.command = command
        self.token = token
    }

    package var kind: OperationKind {
        switch self.command {
        case .claim, .candidate: .claim
        case .extend: .extend
        case .revoke: .revoke
        case .pin: .pin
        case .unpin: .unpin
        case .resolve: .resolve
        case .changeAccount, .rotateToken, .changeModel, .changeRestoration, .replaceRecord: .account
        }
    }

    /// Whether the operation requests a lease with a time limit of its own, and not one that lasts as long as a
    /// session.
    package var needsRenewal: Bool { (self.command.milliseconds ?? 0) > 0 }

    /// The holder that the command names, if any.
    package var holder: Holder? {
        switch self.command {
        case .claim(_, let holder, _), .candidate(_, let holder, _, _, _), .extend(_, let holder, _): holder
        case .revoke(_, let holder, _): holder
        case .pin, .unpin, .resolve, .changeAccount, .rotateToken, .changeModel, .changeRestoration, .replaceRecord: nil
        }
    }

    /// The approximate size of the operation in memory, in bytes. Its encoding in a log entry is never larger than
    /// this.
    package var approximateBytes: Int {
        let otherBytes =
            switch self.command {
            case .pin(_, let entity), .unpin(_, let entity?): entity.utf8.count
            case .resolve: 32
            case .replaceRecord: 3 * LeaseLimits.nameBytes
            case .changeAccount, .rotateToken, .changeModel, .changeRestoration: 2 * LeaseLimits.nameBytes
            case .claim, .candidate, .extend, .revoke, .unpin: self.holder?.text.utf8.count ?? 0
            }
        return 64 + otherBytes
            + (self.command.key.map { $0.namespace.utf8.count + $0.model.utf8.count + $0.name.utf8.count } ?? 0)
    }
}

/// The operations of one log entry.
package struct LeaseBatch: Hashable, Sendable {
    /// The global time at which the leader proposed the batch. The lease state ignores this value if its own global
    /// time is later.
    package var clock: GlobalTime
    /// When the leader proposed the batch according to its wall clock, in milliseconds since 1970. The history shows
    /// this date to users. It also sets a lower limit for the fencing tokens.
    package var date: UInt64
    /// The duration to grant for extensions, in percent of the requested duration. During an overload, it can be more
    /// than 100, so that holders extend their leases less often.
    ///
    /// The controllers' own leases always get the requested duration, and no lease gets more than
    /// `LeaseLimits.longest`.
    package var durationPercent: Int
    /// The operations, in the order in which they are applied.
    package var operations: [LeaseOperation]

    /// The version of the entry's format, which also selects the rules with which every replica applies it.
    ///
    /// Version 9 adds `LeaseCommand.rotateToken`. It also changes a rule for leases that are granted to a waiting
    /// candidate: pins keep such a lease from expiring only after the new holder has claimed or extended it.
    ///
    /// The first entry of version 10 switches the state to the rules of `LeaseState.hasRulesOfVersion10`. With
    /// version 11, a cluster can close again, and keeps a `ServiceRecord` and a `RecordTable`.
    package var version: UInt8

    /// The oldest version of the log entry format that can encode these operations.
    package var oldestVersion: UInt8 {
        self.operations.reduce(8) { version, operation in
            switch operation.command {
            case .changeRestoration(.close), .replaceRecord: max(version, 11)
            case .changeRestoration(.open(_, let forced)) where !forced.isEmpty: max(version, 11)
            case .changeRestoration: max(version, 10)
            case .rotateToken: max(version, 9)
            default: version
            }
        }
    }

    package init(
        clock: GlobalTime,
        date: UInt64 = 0,
        durationPercent: Int = 100,
        operations: [LeaseOperation],
        version: UInt8 = FormatSet.newest.logEntry
    ) {
        self.version = version
        self.clock = clock
        self.date = date
        self.durationPercent = durationPercent
        self.operations = operations
    }
}
