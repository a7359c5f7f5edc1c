/// Identifies one operation. The client can choose the id. Otherwise, the controller that receives the call chooses it.
/// If the outcome of an operation is unknown, the operation can be sent again with the same id.
package struct OperationID: Hashable, Sendable {
    package var high: UInt64
    package var low: UInt64

    package init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    /// The position of this id in its *group*. A group consists of the eight ids that differ only in their lowest three bits.
    var offsetInGroup: Int { Int(self.low & 7) }
    var firstInGroup: OperationID { OperationID(high: self.high, low: self.low & ~7) }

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

/// A command for one lease. Durations are in milliseconds. A claim or a candidacy with the duration 0 lasts as long as the
/// session to which the holder's instance belongs; see `LeaseNamespace.session`.
///
/// The enum is `indirect`, because commands are copied many times before they are written to the log. Copying one
/// reference is cheaper than retaining up to four strings.
package indirect enum LeaseCommand: Hashable, Sendable {
    /// Grants a free lease to `holder` for at least `milliseconds`. If `holder` already has the lease, extends it
    /// without changing its fencing token. The command has no effect while another holder has the lease, or while a
    /// revoked lease has not ended yet.
    case claim(LeaseKey, holder: Holder, milliseconds: UInt64)
    /// Claims a lease like `claim`. If the lease is held, the holder of the command becomes a *candidate* for it.
    ///
    /// When the lease becomes free, the candidate with the highest priority gets it. Of several ones, it is the one that
    /// has waited for the longest time. This candidate's lease ends when its candidacy would have ended. To remain a
    /// candidate for longer, repeat the command. To withdraw, send a `revoke` as the holder.
    ///
    /// - Parameters:
    ///   - priority: from 0 to 100.
    ///   - requestsHandover: if the current holder has a lower priority, its lease is revoked: the lease cannot be
    ///     extended any more, and ends when its time has passed or when its holder revokes it.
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
    /// Sets or removes the record of the account with the key's name; see `AccountTable.operation`.
    case account(LeaseKey, record: String?)

    package var key: LeaseKey {
        switch self {
        case .claim(let key, _, _), .candidate(let key, _, _, _, _), .extend(let key, _, _), .revoke(let key, _, _),
            .pin(let key, _), .unpin(let key, _), .resolve(let key, _, _), .account(let key, _):
            key
        }
    }

    /// The duration of a claim, a candidacy or an extension, or nil for all other commands.
    var milliseconds: UInt64? {
        switch self {
        case .claim(_, _, let milliseconds), .candidate(_, _, let milliseconds, _, _), .extend(_, _, let milliseconds):
            milliseconds
        case .revoke, .pin, .unpin, .resolve, .account: nil
        }
    }
}

/// A lease command with the information that replicas need to apply it at most once.
package struct LeaseOperation: Hashable, Sendable {
    /// The command in one of two forms. Comparisons ignore the form.
    enum Storage: Hashable, Sendable {
        case plain(LeaseCommand)
        case packed(PackedExtension)

        var command: LeaseCommand {
            switch self {
            case .plain(let command): command
            case .packed(let packed): packed.command
            }
        }

        static func == (left: Self, right: Self) -> Bool { left.command == right.command }
        func hash(into hasher: inout Hasher) { hasher.combine(self.command) }
    }

    package var id: OperationID
    /// The last global time at which the operation can be applied. The result of the operation is stored until this
    /// time, and then for another `LeaseLimits.resolveWindowMilliseconds`.
    package var notAfter: GlobalTime
    private(set) var storage: Storage
    /// The command. For an extension of a bulk call, each read allocates memory until `unpack` is called; see `PackedExtension`.
    package var command: LeaseCommand {
        get { self.storage.command }
        set {
            self = Self(
                id: self.id,
                notAfter: self.notAfter,
                command: newValue,
                token: self.token,
                covers: self.covers
            )
        }
    }
    /// If this is set, the command has no effect unless the lease has this fencing token. So an extension or a revoke
    /// cannot affect a later tenure of the same holder.
    package var token: FencingToken?

    // These properties are derived from `command`. They are stored, because other modules would copy the whole operation to
    // call a getter.

    package let kind: OperationKind
    package let operationClass: OperationClass
    /// Whether the operation is for a lease of the controllers themselves.
    package let isSingularController: Bool
    /// Whether the operation requests a lease with a time limit of its own, and not one that lasts as long as a session.
    package let needsRenewal: Bool
    let isSession: Bool
    let commandBytes: Int32

    /// The ids of other extensions that this extension replaces. It is said to *cover* them: only this extension is
    /// applied, and its result is also stored under the ids of the others.
    ///
    /// The covered extensions have the same lease and holder, and the same or an earlier `notAfter`. There are at most
    /// `LeaseLimits.coveredOperations`. Only an extension can cover others.
    package var covers: [OperationID] {
        get { self.coveredIDs ?? [] }
        set { self.coveredIDs = newValue.isEmpty ? nil : newValue }
    }
    /// `covers`, or `nil` if that is empty. Copying even an empty array takes time.
    private(set) var coveredIDs: [OperationID]?

    package init(
        id: OperationID,
        notAfter: GlobalTime,
        command: consuming LeaseCommand,
        token: FencingToken? = nil,
        covers: [OperationID] = []
    ) {
        let (summary, needsRenewal) = (Self.summary(of: command), (command.milliseconds ?? 0) > 0)
        self.init(id: id, notAfter: notAfter, token: token, .plain(command), summary, needsRenewal: needsRenewal)
        if !covers.isEmpty { self.coveredIDs = covers }
    }

    @inline(__always)
    init(
        id: OperationID,
        notAfter: GlobalTime,
        token: FencingToken?,
        _ storage: Storage,
        _ summary: Summary,
        needsRenewal: Bool
    ) {
        self.id = id
        self.notAfter = notAfter
        self.token = token
        self.storage = storage
        (self.kind, self.commandBytes, self.isSingularController, self.isSession) = summary
        self.operationClass = self.isSingularController ? .critical : OperationClass(self.kind)
        self.needsRenewal = needsRenewal
    }

    /// Whether the operation shares memory with other extensions.
    package var isPacked: Bool { if case .packed = self.storage { true } else { false } }

    /// Gives the operation its own copy of the command, if it is packed.
    package mutating func unpack() {
        if case .packed(let packed) = self.storage { self.storage = .plain(packed.command) }
    }

    // Prefer `namespace`, `holder`, `milliseconds` and `leaseName` to `command`, which copies all texts of a packed extension.

    package var namespace: String {
        switch self.storage {
        case .plain(let command): command.key.namespace
        case .packed(let packed): packed.texts.group.namespace
        }
    }

    /// The holder that the command names, if any.
    package var holder: Holder? {
        switch self.storage {
        case .packed(let packed): Holder(text: packed.text(packed.holder))
        case .plain(.claim(_, let holder, _)), .plain(.candidate(_, let holder, _, _, _)),
            .plain(.extend(_, let holder, _)),
            .plain(.revoke(_, let holder?, _)):
            holder
        case .plain: nil
        }
    }

    /// See `LeaseCommand.milliseconds`.
    var milliseconds: UInt64? {
        switch self.storage {
        case .plain(let command): command.milliseconds
        case .packed(let packed): packed.milliseconds
        }
    }

    package var leaseName: String {
        switch self.storage {
        case .plain(let command): command.key.name
        case .packed(let packed): packed.text(packed.name)
        }
    }

    typealias Summary = (kind: OperationKind, bytes: Int32, isSingularController: Bool, isSession: Bool)

    static func summary(_ kind: OperationKind, _ key: borrowing LeaseKey, _ otherBytes: Int?) -> Summary {
        let keyBytes = key.namespace.utf8.count + key.model.utf8.count + key.name.utf8.count
        return (kind, Int32(clamping: 64 + keyBytes + (otherBytes ?? 0)), key.isSingularController, key.isSession)
    }

    /// Computes the properties that depend on the command. `@inline(never)` avoids reference counting for its strings.
    @inline(never)
    private static func summary(of command: LeaseCommand) -> Summary {
        switch command {
        case .claim(let key, let holder, _): return self.summary(.claim, key, holder.text.utf8.count)
        case .candidate(let key, let holder, _, _, _): return self.summary(.claim, key, holder.text.utf8.count)
        case .extend(let key, let holder, _): return self.summary(.extend, key, holder.text.utf8.count)
        case .revoke(let key, let holder, _): return self.summary(.revoke, key, holder?.text.utf8.count)
        case .pin(let key, let entity): return self.summary(.pin, key, entity.utf8.count)
        case .unpin(let key, let entity): return self.summary(.unpin, key, entity?.utf8.count)
        case .resolve(let key, _, _): return self.summary(.resolve, key, 32)
        case .account(let key, let record): return self.summary(.account, key, record?.utf8.count)
        }
    }
}

/// The operations of one log entry.
package struct LeaseBatch: Hashable, Sendable {
    /// The global time at which the leader proposed the batch. The lease state ignores this value if its own global
    /// time is later.
    package var clock: GlobalTime
    /// When the leader proposed the batch according to its wall clock, in milliseconds since 1970. This is only displayed to
    /// users. It has no other effect.
    package var date: UInt64
    /// The duration to grant for extensions, in percent of the requested duration. During an overload, it can be more
    /// than 100, so that holders extend their leases less often.
    ///
    /// The controllers' own leases always get the requested duration, and no lease gets more than
    /// `LeaseLimits.longest`.
    package var durationPercent: Int
    /// The operations, in the order in which they are applied.
    package var operations: [LeaseOperation]

    package init(clock: GlobalTime, date: UInt64 = 0, durationPercent: Int = 100, operations: [LeaseOperation]) {
        self.clock = clock
        self.date = date
        self.durationPercent = durationPercent
        self.operations = operations
    }
}
