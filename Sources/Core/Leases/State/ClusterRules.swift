/// The switch to the replicated rules of release 0.6, which earlier releases cannot follow. `AccountTable` stores it as a record.
///
/// With these rules, each model has its own operation ids, and a candidacy ends for good with its time or its session.
package struct ClusterRules: Sendable, Hashable {
    package static let recordName = "rules"

    /// The cluster adds this number to the log index in each cursor of a watch, so that the cursors of two clusters differ.
    /// It is 0 after an upgrade, because existing cursors must stay valid.
    package let cursorBase: UInt64
    /// A secret, so that a client cannot compute an operation id that belongs to another model.
    private let salt: UInt64

    package init(cursorBase: UInt64, salt: UInt64) { (self.cursorBase, self.salt) = (cursorBase, salt) }

    package init?(in accounts: AccountTable) {
        guard let numbers = accounts.records[Self.recordName]?.split(separator: " ").compactMap({ UInt64($0) }),
            numbers.count == 2, numbers[0] < 1 << 63
        else { return nil }
        self.init(cursorBase: numbers[0], salt: numbers[1])
    }

    var isFromUpgrade: Bool { self.cursorBase == 0 }
    package var record: String { "\(self.cursorBase) \(self.salt)" }

    /// Returns the number that is combined with a model's operation ids by XOR, so that equal ids of two models do not collide.
    func idMask(of model: String) -> UInt64 {
        var hash = StableHash()
        hash.combine(self.salt)
        hash.combine(model)
        return hash.value
    }
}

extension LeaseState {
    /// Sets the rules of a new cluster. Call this before the first log entry.
    package mutating func begin(with rules: ClusterRules) {
        self.accounts.records[ClusterRules.recordName] = rules.record
        self.accounts.version += 1
    }

    /// Raises the tokens of a new cluster to the microseconds since 1970, because its files may have started a cluster before.
    ///
    /// - Parameter date: the leader's wall clock, in milliseconds since 1970.
    mutating func startTokens(at date: UInt64) {
        guard self.rules?.isFromUpgrade == false else { return }
        // Half of all tokens remain even if the clock is far ahead.
        self.lastToken = max(self.lastToken, FencingToken(min(date, FencingToken.largest / 2_000) * 1_000))
    }

    /// Returns the id under which the result of an operation is stored.
    @inline(__always)
    func storedID(_ id: OperationID, mask: UInt64) -> OperationID {
        // An operation that was applied before `finish-upgrade` is stored under its original id.
        if self.rules?.isFromUpgrade == true, self.results[id] != nil { return id }
        return OperationID(high: id.high ^ mask, low: id.low)
    }

    func storedOutcome(of id: OperationID, model: String) -> StoredOutcome? {
        self.results[self.storedID(id, mask: self.rules?.idMask(of: model) ?? 0)]?.outcome
    }
}
