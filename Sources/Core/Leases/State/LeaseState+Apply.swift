extension LeaseState {
    /// Applies one log entry. Returns a result for each operation, and an event for each lease that got or lost its
    /// holder, both in order.
    ///
    /// If the entry cannot be decoded, this method throws an error and changes nothing.
    ///
    /// - Parameter answering: whether to return the results. Pass false if this controller does not reply to the
    ///   callers. `results` is then empty.
    package mutating func apply(
        entry bytes: [UInt8],
        answering: Bool = true
    ) throws(LeaseCodecError) -> (results: [OperationResult], events: [LeaseEvent]) {
        try EncodedBatch.read(bytes) { self.apply($0, answering: answering) }
    }

    /// Applies a log entry that has already been decoded; see `apply(entry:answering:)`.
    ///
    /// - Parameter omittingHolders: whether `granted` results may lack their holder; see `OperationResult.completed(with:)`.
    package mutating func apply(
        _ batch: EncodedBatch,
        answering: Bool,
        omittingHolders: Bool = false
    ) -> (results: [OperationResult], events: [LeaseEvent]) {
        let (all, bytes, keyedHash) = (batch.operations.items, batch.operations.bytes, KeyedHash.process)
        let groups = batch.operations.groups.map { OperationGroup($0, batch, self.rules) }
        var results: [OperationResult] = []
        if answering { results.reserveCapacity(all.count) }
        self.newlyRevoking = []
        if self.globalTime == .zero { self.startTokens(at: batch.date ?? 0) }
        var events = self.advance(to: batch.clock, limit: batch.expiryLimit)
        if !all.isEmpty { self.durationPercent = batch.durationPercent }
        var lookups: [LeaseLookup] = []
        for start in stride(from: 0, to: all.count, by: Self.lookupBatchSize) {
            let items = all[start..<min(start + Self.lookupBatchSize, all.count)]
            lookups.removeAll(keepingCapacity: true)
            for item in items {
                let name = item.name.bytes(in: bytes)
                lookups.append(
                    LeaseLookup(name, group: item.group, hash: keyedHash.hash(name, in: groups[item.group].hashPrefix))
                )
            }
            self.table.findSlots(of: &lookups, in: groups)
            // Fetch the group only when it changes, because each fetch retains it.
            var group = groups[lookups[0].group]
            for offset in lookups.indices {
                var item = all[start + offset]
                let lookup = lookups[offset]
                if offset > 0, item.group != lookups[offset - 1].group { group = groups[item.group] }
                let slot = self.slot(lookup, group).flatMap { self.endIfSessionHasEnded($0, &events) }
                item.id = self.storedID(item.id, mask: group.idMask)
                var operation = CurrentOperation(item, lookup, slot, group, bytes)
                let decision = self.apply(&operation, group, &events)
                if answering { results.append(self.result(of: operation, decision, omitsHolder: omittingHolders)) }
            }
        }
        if let date = batch.date { for event in events { self.history.append(event, date: date) } }
        return (results, events)
    }

    /// How many leases `LeaseTable.findSlots` looks up in one call.
    private static var lookupBatchSize: Int { 32 }

    /// Returns the slot of a lease in `table`, or nil if the lease is free.
    ///
    /// Operations that were applied after `lookup` may have changed the table. So this method returns the slot in
    /// `lookup` only if it still contains the same lease, and otherwise searches again.
    private func slot(_ lookup: LeaseLookup, _ group: OperationGroup) -> Int? {
        if let slot = lookup.slot, slot < self.table.leases.count,
            self.table.leases[slot].token == lookup.lease.token
        {
            return slot
        }
        return self.table.slot(of: lookup.name, in: group.key, hash: lookup.hash)
    }

    /// Advances global time. Then ends the leases whose time has passed, but not more than
    /// about `limit`. Returns an event for each of them, and for each lease that a candidate got.
    private mutating func advance(to clock: GlobalTime, limit: Int) -> [LeaseEvent] {
        let previous = self.globalTime
        self.globalTime = max(self.globalTime, clock)
        self.removeEndedCandidacies(since: previous)
        self.results.removeExpired(now: self.globalTime.milliseconds)
        self.table.advance(to: self.globalTime.milliseconds)
        var events: [LeaseEvent] = []
        // Continue with the sessions that have ended with earlier entries. A replica that has restored a snapshot finds them in
        // the expiry queue again, so they must come first on all replicas.
        self.endSessions(&events)
        while events.count < limit,
            let slot = self.table.firstExpired(before: self.globalTime.milliseconds)
        {
            self.endTenure(slot, isRevoked: self.table.leases[slot].isRevoking, &events)
        }
        return events
    }
}

/// A pair of namespace and model in a log entry. The other properties are computed once and then used for all
/// operations with this pair.
final class OperationGroup {
    /// The namespace and model, as a key with an empty name.
    let key: LeaseKey
    let hashPrefix: KeyedHash.Prefix
    /// See `ClusterRules.idMask`.
    let idMask: UInt64
    let isSingularController: Bool
    let isSession: Bool
    /// See `EncodedBatch.isOld`.
    let isOld: Bool
    /// See `EncodedBatch.allowsValues`.
    let allowsValues: Bool
    /// The duration to grant for extensions, in percent of the requested duration.
    let durationPercent: UInt64
    /// A message about the rule that the namespace or the model violates, or nil.
    let violation: String?
    /// The result of `fingerprint(of: .extend)`. It is computed in advance, because most operations are extensions.
    private let extendFingerprint: StableHash

    init(_ key: LeaseKey, _ batch: EncodedBatch, _ rules: ClusterRules?) {
        self.key = key
        self.idMask = rules?.idMask(of: key.model) ?? 0
        self.hashPrefix = KeyedHash.process.prefix(key)
        self.isOld = batch.isOld
        self.allowsValues = batch.allowsValues
        self.isSession = key.isSession && !batch.isOld
        self.isSingularController = key.isSingularController
        self.durationPercent = self.isSession || self.isSingularController ? 100 : UInt64(batch.durationPercent)
        self.violation = LeaseLimits.violation(ofGroup: key)
        self.extendFingerprint = Self.fingerprint(of: .extend, key)
    }

    /// Returns a hash of the kind of an operation, its namespace and its model. `CurrentOperation` adds more values of
    /// the command to get its `fingerprint`.
    func fingerprint(of kind: OperationEncoding.Kind) -> StableHash {
        kind == .extend ? self.extendFingerprint : Self.fingerprint(of: kind, self.key)
    }

    private static func fingerprint(of kind: OperationEncoding.Kind, _ key: LeaseKey) -> StableHash {
        var hash = StableHash()
        hash.combine(UInt64(kind.rawValue))
        hash.combine(key.namespace)
        hash.combine(key.model)
        return hash
    }
}

/// The operation that is being applied. `name` and `holderOrEntity` point to texts in the bytes of the log entry, so
/// that no strings need to be created.
struct CurrentOperation {
    let item: EncodedOperations.Item
    let name: UnsafeRawBufferPointer
    /// The holder. For a pin or unpin, the entity that owns the pin. Empty if the command names neither.
    let holderOrEntity: UnsafeRawBufferPointer
    let keyHash: UInt64
    let idHash: UInt64
    /// A hash of the command, which shows whether a client has used an id for two different commands.
    ///
    /// The hash does not include the duration of an extension. An extension can replace others with different
    /// durations, and its fingerprint is then stored for all of them. If one of them arrives again, its fingerprint
    /// must be the same.
    let fingerprint: UInt32
    /// The ids of the other extensions that this extension replaces. Its result is also stored under these ids; see
    /// `LeaseOperation.covers`.
    var covers: [OperationID] { self.item.covers(in: self.bytes) }
    private let bytes: UnsafeRawBufferPointer
    /// For a `resolve`, the id of the operation whose result is requested. Nil for all other commands.
    let resolvedID: OperationID?
    /// The slot of the lease in `LeaseTable`, or nil while the lease is free.
    var slot: Int?

    @inline(__always)
    init(
        _ item: EncodedOperations.Item,
        _ lookup: LeaseLookup,
        _ slot: Int?,
        _ group: borrowing OperationGroup,
        _ bytes: UnsafeRawBufferPointer
    ) {
        self.item = item
        self.name = lookup.name
        self.holderOrEntity =
            item.holderOrEntity?.bytes(in: bytes) ?? UnsafeRawBufferPointer(start: nil, count: 0)
        self.keyHash = lookup.hash
        self.idHash = KeyedHash.process(item.id)
        self.bytes = bytes
        self.resolvedID = item.kind == .resolve ? item.id(0, in: bytes) : nil
        self.slot = slot
        var hash = group.fingerprint(of: item.kind)
        hash.combine(bytes: self.name)
        if item.kind == .revoke { hash.combine(item.isForced ? 1 : 0) }
        hash.combine(bytes: self.holderOrEntity)
        if item.kind == .claim || item.kind == .candidate { hash.combine(item.milliseconds) }
        if item.kind == .candidate { hash.combine(UInt64(item.priority) << 1 | (item.requestsHandover ? 1 : 0)) }
        if item.token != 0 { hash.combine(item.token) }
        self.fingerprint = UInt32(truncatingIfNeeded: hash.value)
    }

    var holder: Holder { Holder(text: String(decoding: self.holderOrEntity, as: UTF8.self)) }

    /// For a pin or unpin, the entity that owns the pin. Nil if the command names none.
    var entity: String? { self.item.holderOrEntity.map { _ in String(decoding: self.holderOrEntity, as: UTF8.self) } }

    func key(in group: OperationGroup) -> LeaseKey {
        LeaseKey(
            namespace: group.key.namespace,
            model: group.key.model,
            name: String(decoding: self.name, as: UTF8.self)
        )
    }
}
