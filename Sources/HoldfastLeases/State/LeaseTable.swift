import HeapModule
import HoldfastUtilities

/// The data of one lease, except for its name and its holder, which are in `LeaseTexts`.
///
/// A record has a fixed size and contains no references. So extending a lease reads little memory, and copying many
/// records is fast.
struct LeaseRecord: Sendable {
    private static let revoking: UInt64 = 1 << 63
    private static let pinned: UInt64 = 1 << 62
    private static let queued: UInt64 = 1 << 61
    private static let inSession: UInt64 = 1 << 60
    private static let priorityShift: UInt64 = 53

    /// The fencing token in the lower 53 bits, then seven bits for the priority, and the flags in the highest four
    /// bits.
    private var word: UInt64
    /// The last millisecond of the granted time, as global time.
    ///
    /// If the lease lasts as long as a session, this is the slot of the session instead. In a free slot of
    /// `LeaseTable`, it is the number of the next free slot.
    var end: UInt64
    /// Identifies the lease's namespace and model; see `NamespaceModelTable`.
    var group: UInt32
    /// The position of the name and the holder in `LeaseTexts`.
    var names: UInt32

    init(token: UInt64, end: UInt64, isRevoking: Bool = false, group: Int = 0, names: UInt32 = 0) {
        self.word = token
        self.end = end
        self.group = UInt32(truncatingIfNeeded: group)
        self.names = names
        self.isRevoking = isRevoking
    }

    /// The fencing token of the lease, or 0 if this record is in a free slot of `LeaseTable`.
    var token: UInt64 { self.word & FencingToken.largest }
    /// The priority with which the holder waited for the lease as a candidate. It is 0 if the holder was not a
    /// candidate.
    var priority: UInt8 {
        get { UInt8(truncatingIfNeeded: self.word >> Self.priorityShift) & 0x7F }
        set { self.word = self.word & ~(0x7F << Self.priorityShift) | UInt64(newValue & 0x7F) << Self.priorityShift }
    }
    /// Whether an operator has revoked the lease. Such a lease ends when its granted time has passed, even if it is
    /// pinned.
    var isRevoking: Bool {
        get { self.word & Self.revoking != 0 }
        set { self.set(Self.revoking, newValue) }
    }
    /// Whether a pin keeps the lease from expiring. This is false for the leases in `LeaseTable.unconfirmed`, even if
    /// they have pins.
    var isPinned: Bool {
        get { self.word & Self.pinned != 0 }
        set { self.set(Self.pinned, newValue) }
    }
    /// Whether the lease is in the `ExpiryQueue`.
    var isQueued: Bool {
        get { self.word & Self.queued != 0 }
        set { self.set(Self.queued, newValue) }
    }
    /// Whether the lease lasts as long as a session. `end` is then the slot of the session.
    var isInSession: Bool {
        get { self.word & Self.inSession != 0 }
        set { self.set(Self.inSession, newValue) }
    }
    /// The slot of the lease's session, or nil if the lease has a time limit of its own.
    var session: Int? { self.isInSession ? Int(self.end) : nil }
    /// Whether the lease ends when its time has passed. A pinned lease does so only if an operator has revoked it. A
    /// lease in a session ends with the session.
    var canEnd: Bool { !self.isInSession && (self.isRevoking || !self.isPinned) }

    private mutating func set(_ flag: UInt64, _ isSet: Bool) {
        self.word = isSet ? self.word | flag : self.word & ~flag
    }
}

/// All held leases and all pins.
///
/// Each lease is stored in a slot, which is an index in `leases`. The slot of a lease does not change while the lease
/// is held. The same lease can have different slots on different replicas, so do not use slots in results or snapshots.
struct LeaseTable: Sendable {
    private static let noSlot = UInt64.max

    private(set) var leases = ChunkedArray<LeaseRecord>()
    private(set) var names = LeaseTexts()
    private(set) var groups = NamespaceModelTable()
    /// The number of held leases. `leases` can have more elements, because it also contains free slots.
    private(set) var count = 0
    private(set) var countByNamespace = NamespaceCounts()
    /// How many leases, pins and bytes each user has in this table.
    private(set) var usage = UsageTable()
    /// The entities that pin each lease, sorted by their UTF-8 bytes. A lease can also be pinned while it is free. The
    /// pins then apply as soon as it has a holder.
    private(set) var pins: [LeaseKey: [String]] = [:]
    /// The keys of `pins`.
    private(set) var pinnedKeys = SortedList<LeaseKey>()
    /// The number of pins of all leases together.
    private(set) var pinCount = 0
    /// The slots of unconfirmed leases. A lease is unconfirmed if it was granted to a waiting candidate, and that
    /// candidate has not claimed or extended it since. The candidate's process may have died, so pins do not keep such
    /// a lease from expiring.
    private(set) var unconfirmed: Set<Int> = []
    /// The sessions on which other leases depend. A session is itself a lease, and the dictionary's key is the slot of
    /// that lease.
    private(set) var sessions: [Int: SessionRecord] = [:]
    /// The sessions that have ended but may still contain leases.
    private(set) var endingSessions = Heap<EndingSession>()
    var candidates = CandidateTable()
    private var sorted = SortedList<UInt32>()
    private var slotsByKey = HashIndex(parts: 256)
    private var expiries = ExpiryQueue()
    private var firstFree = Self.noSlot

    // MARK: Reading

    /// Returns the slot of a lease, or nil if the lease is free.
    func slot(of key: LeaseKey) -> Int? {
        self.slotsByKey.find(key.indexHash) { slot in
            let lease = self.leases[slot]
            return self.names.withTexts(at: lease.names) { name, _ in key.name.withBytes(name.hasSameBytes) }
                && self.groups.keys[Int(lease.group)].hasSameNamespaceAndModel(as: key)
        }
    }

    /// Returns the position in `sorted` at which a lease is stored, or must be inserted. `group` is the number that
    /// `NamespaceModelTable` has assigned to the key's namespace and model. It can be nil, but passing it makes the
    /// search faster.
    private func position(of key: LeaseKey, group: UInt32?) -> SortedList<UInt32>.Position {
        key.name.withBytes { name in
            self.sorted.position { slot in
                let lease = self.leases[Int(slot)]
                if lease.group != group, !self.groups.keys[Int(lease.group)].hasSameNamespaceAndModel(as: key) {
                    return self.groups.keys[Int(lease.group)] < key
                }
                return self.names.withTexts(at: lease.names) { stored, _ in stored.compareBytes(with: name) < 0 }
            }
        }
    }

    /// Calls `body` with the slots in the order of their keys, beginning at `first`, until `body` returns false.
    func forEach(from first: LeaseKey, _ body: (Int) -> Bool) {
        self.sorted.forEach(from: self.position(of: first, group: nil)) { body(Int($0)) }
    }

    func key(_ slot: Int) -> LeaseKey {
        let lease = self.leases[slot]
        let group = self.groups.keys[Int(lease.group)]
        let name = self.names.withTexts(at: lease.names) { name, _ in String(decoding: name, as: UTF8.self) }
        return LeaseKey(namespace: group.namespace, model: group.model, name: name)
    }

    /// Whether the name, the holder or the instance of a lease contains the text.
    func matches(_ search: TextSearch, _ slot: Int) -> Bool {
        self.names.withTexts(at: self.leases[slot].names) {
            search.isFound(in: $0) || search.isFound(in: Holder.identity(in: $1))
        }
    }

    func holder(_ slot: Int) -> Holder {
        self.names.withTexts(at: self.leases[slot].names) { Holder(text: String(decoding: $1, as: UTF8.self)) }
    }

    /// Whether the current holder of the lease in `slot` has the same name and instance as `holder`.
    func isHeld(_ slot: Int, by holder: Holder) -> Bool {
        self.names.withTexts(at: self.leases[slot].names) { _, current in
            holder.text.withBytes { Holder.identity(in: current).hasSameBytes(as: Holder.identity(in: $0)) }
        }
    }

    /// The last millisecond of the granted time of the lease in `slot`, as global time.
    func endTime(of slot: Int) -> UInt64 {
        let lease = self.leases[slot]
        return lease.isInSession ? self.leases[Int(lease.end)].end : lease.end
    }

    // MARK: Changing leases

    /// The data of a new lease, except for its name and its holder.
    struct NewLease {
        var token: UInt64
        var end: LeaseState.TenureEnd
        var priority: UInt8 = 0
        var isRevoking = false
        var isConfirmed = true
    }

    /// Adds a lease, which must be free, and returns its slot.
    @discardableResult
    mutating func insert(_ key: LeaseKey, holder: Holder, _ new: NewLease) -> Int {
        var lease = LeaseRecord(
            token: new.token,
            end: 0,
            isRevoking: new.isRevoking,
            group: self.groups.use(key),
            names: key.name.withBytes { name in holder.text.withBytes { self.names.insert(name, holder: $0) } }
        )
        lease.priority = new.priority
        switch new.end {
        case .time(let end): lease.end = end
        case .session(let session):
            lease.end = UInt64(session)
            lease.isInSession = true
        }
        lease.isPinned = new.isConfirmed && self.pins[key] != nil
        let slot: Int
        if self.firstFree == Self.noSlot {
            slot = self.leases.count
            self.leases.append(lease)
        } else {
            slot = Int(self.firstFree)
            self.firstFree = self.leases[slot].end
            self.leases[slot] = lease
        }
        if !new.isConfirmed { self.unconfirmed.insert(slot) }
        self.slotsByKey.insert(slot, hash: key.indexHash)
        self.sorted.insert(UInt32(slot), at: self.position(of: key, group: lease.group))
        self.changeCounts(by: 1, key, holder)
        if case .session(let session) = new.end {
            if self.sessions[session] == nil { self.setVersion(self.leases[session].token, ofSession: session) }
            self.sessions[session]?.add(slot, token: new.token, inSession: session, self.leases)
        }
        self.queue(slot)
        return slot
    }

    /// Records that the holder has claimed or extended its lease, so that pins protect the lease; see `unconfirmed`.
    mutating func confirm(_ slot: Int) {
        guard !self.unconfirmed.isEmpty, self.unconfirmed.remove(slot) != nil else { return }
        self.leases[slot].isPinned = self.pins[self.key(slot)] != nil
    }

    /// Sets the end of a lease, unless that would shorten it. Does nothing if the lease lasts as long as a session.
    mutating func extend(_ slot: Int, to end: UInt64) {
        if !self.leases[slot].isInSession, end > self.leases[slot].end { self.leases[slot].end = end }
    }

    /// Records that a lease was revoked by an operator or for a better candidate. The lease then ends when its time has
    /// passed, even if it is pinned or belongs to a session.
    mutating func markRevoking(_ slot: Int) {
        if self.leases[slot].isInSession { self.removeFromSession(slot) }
        self.leases[slot].isRevoking = true
        self.queue(slot)
    }

    /// Removes a lease. Its slot can then be used for another lease.
    mutating func remove(_ slot: Int, _ key: LeaseKey) {
        let lease = self.leases[slot]
        precondition(self.sessions[slot] == nil, "a session outlasts its leases")
        if let session = lease.session { self.sessions[session]?.leaseRemoved() }
        self.changeCounts(by: -1, key, self.holder(slot))
        self.sorted.remove(
            at: self.sorted.positionNearLastChange(of: UInt32(slot)) ?? self.position(of: key, group: lease.group)
        )
        self.unconfirmed.remove(slot)
        self.names.remove(at: lease.names)
        self.groups.release(Int(lease.group))
        self.leases[slot] = LeaseRecord(token: 0, end: self.firstFree)
        self.firstFree = UInt64(slot)
        self.slotsByKey.remove(slot, hash: key.indexHash)
        guard self.count == 0 else { return }
        // No lease is left, so release the memory. `leases` becomes smaller only here.
        self.leases = ChunkedArray()
        self.names = LeaseTexts()
        self.expiries.removeAll()
        self.firstFree = Self.noSlot
    }

    private mutating func changeCounts(by change: Int, _ key: LeaseKey, _ holder: Holder) {
        self.count += change
        self.countByNamespace.add(key, change)
        let usage = Usage(leases: change, bytes: change * Usage.bytes(of: key, holder.text))
        self.usage.add(usage, for: holder.text, model: key.model)
    }

    // MARK: Sessions

    /// Whether the lease in `slot` is a session that has ended, but still contains leases.
    func isEndingSession(_ slot: Int) -> Bool { !self.endingSessions.isEmpty && self.sessions[slot]?.isEnding == true }

    /// Whether leases can be added to the session in `slot`.
    func isOpenSession(_ slot: Int) -> Bool { !self.leases[slot].isRevoking && !self.isEndingSession(slot) }

    /// Returns the slot of a holder's session, which is the lease named after `holder.instance`. Returns nil if the
    /// session has ended, if an operator has revoked it, or if the holder has no instance.
    func session(of holder: Holder, model: String) -> Int? {
        guard let instance = holder.instance,
            let slot = self.slot(of: LeaseKey(namespace: LeaseNamespace.session, model: model, name: instance))
        else { return nil }
        return self.isOpenSession(slot) ? slot : nil
    }

    /// Returns the session of a lease if this session has ended, and nil otherwise.
    func endedSession(of slot: Int) -> SessionRecord? {
        guard !self.endingSessions.isEmpty, self.leases[slot].isInSession,
            let session = self.sessions[Int(self.leases[slot].end)], session.isEnding
        else { return nil }
        return session
    }

    /// Returns the version of the session in `slot`, or of the session to which the lease in `slot` belongs. Returns 0
    /// if there is no such session, or if the session has never contained a lease.
    func sessionVersion(of slot: Int) -> UInt64 {
        let lease = self.leases[slot]
        return self.sessions[lease.isInSession ? Int(lease.end) : slot]?.version ?? 0
    }

    mutating func setVersion(_ version: UInt64, ofSession slot: Int) {
        self.sessions[slot, default: SessionRecord(version: version)].version = version
    }

    /// Restores a session from a snapshot.
    mutating func restoreSession(_ slot: Int, version: UInt64, isEnding: Bool, isRevoked: Bool) {
        self.sessions[slot] = SessionRecord(version: version)
        if isEnding { self.beginEnding(slot, isRevoked: isRevoked) }
    }

    /// Records that a session has ended.
    mutating func beginEnding(_ slot: Int, isRevoked: Bool) {
        guard self.sessions[slot]?.isEnding == false else { return }
        self.sessions[slot]?.isEnding = true
        self.sessions[slot]?.isRevoked = isRevoked
        self.endingSessions.insert(EndingSession(token: self.leases[slot].token, slot: slot))
    }

    mutating func newestLease(inSession slot: Int) -> Int? { self.sessions[slot]?.newest(inSession: slot, self.leases) }

    /// Removes the first of the `endingSessions`, which must not contain leases any more. The lease that represents the
    /// session itself stays in the table.
    mutating func removeEndedSession() {
        if let session = self.endingSessions.popMin() { self.sessions[session.slot] = nil }
    }

    /// Separates a lease from its session. The lease keeps the end that it has now.
    mutating func removeFromSession(_ slot: Int) {
        let (session, end) = (Int(self.leases[slot].end), self.endTime(of: slot))
        self.leases[slot].isInSession = false
        self.leases[slot].end = end
        self.sessions[session]?.leaseRemoved()
        self.queue(slot)
    }

    // MARK: Expiry

    /// Prepares the expiry queue for the global time `now`. Call this before `firstExpired`.
    mutating func advance(to now: UInt64) { self.expiries.advance(to: now, self.leases) }

    /// Returns the slot of the next lease that must expire at the global time `now`, or nil if there is none. The lease
    /// with the earliest end comes first. If several leases have the same end, the one with the lowest token comes
    /// first.
    ///
    /// The caller must then remove the lease from this table.
    mutating func firstExpired(before now: UInt64) -> Int? {
        self.expiries.removeFirst(endedBefore: now, &self.leases)
    }

    /// The end of the lease that ends first, or nil if no lease can end; see `ExpiryQueue.earliestEnd`.
    var earliestEnd: UInt64? { self.expiries.earliestEnd(self.leases) }

    /// Puts a lease into the expiry queue, unless it is already there or cannot end because it is pinned.
    private mutating func queue(_ slot: Int) {
        guard !self.leases[slot].isQueued, self.leases[slot].canEnd else { return }
        self.leases[slot].isQueued = true
        self.expiries.insert(slot, self.leases[slot])
    }

    // MARK: Pins

    /// Adds a pin that belongs to `entity`. Returns false if the pin would exceed a limit.
    mutating func pin(_ key: LeaseKey, entity: String) -> Bool {
        var entities = self.pins[key] ?? []
        let position = entities.firstIndex { $0.compareBytes(with: entity) >= 0 } ?? entities.endIndex
        if position < entities.endIndex, entities[position].hasSameBytes(as: entity) { return true }
        guard entities.count < LeaseLimits.pinsPerKey, self.pinCount < LeaseLimits.pins else { return false }
        entities.insert(entity, at: position)
        self.setPins(entities, of: key)
        return true
    }

    /// Removes the pin that belongs to `entity`, or all pins of the lease if `entity` is nil.
    mutating func unpin(_ key: LeaseKey, entity: String?) {
        guard var entities = self.pins[key] else { return }
        entities.removeAll { entity.map($0.hasSameBytes) ?? true }
        self.setPins(entities, of: key)
    }

    mutating func setPins(_ entities: [String], of key: LeaseKey) {
        let old = self.pins.removeValue(forKey: key) ?? []
        if !entities.isEmpty { self.pins[key] = entities }
        self.pinCount += entities.count - old.count
        // Usually only one entity was added or removed, so skip the equal beginning and end of both lists.
        var (removed, added) = (old[...], entities[...])
        while let first = removed.first, added.first?.hasSameBytes(as: first) == true {
            _ = (removed.popFirst(), added.popFirst())
        }
        while let last = removed.last, added.last?.hasSameBytes(as: last) == true {
            _ = (removed.popLast(), added.popLast())
        }
        for (entity, change) in removed.map({ ($0, -1) }) + added.map({ ($0, 1) }) {
            let usage = Usage(pins: change, bytes: change * Usage.bytes(of: key, entity))
            self.usage.add(usage, for: entity, model: key.model)
        }
        if old.isEmpty != entities.isEmpty {
            let position = self.pinnedKeys.position { $0 < key }
            if entities.isEmpty {
                if let group = self.groups.number(of: key) { self.groups.release(group) }
                self.pinnedKeys.remove(at: position)
            } else {
                _ = self.groups.use(key)
                self.pinnedKeys.insert(key, at: position)
            }
        }
        guard let slot = self.slot(of: key) else { return }
        self.leases[slot].isPinned = !entities.isEmpty && !self.unconfirmed.contains(slot)
        self.queue(slot)
    }

    // MARK: Copies

    /// Call this on a copy whose leases will only be listed or encoded. Removes the hash table for lookups, the expiry
    /// queue and the lists of free space in `LeaseTexts`. If the copy shared these parts with the original, the next
    /// change to the original would first have to duplicate them.
    mutating func dropIndexes() {
        self.slotsByKey = HashIndex()
        self.usage.dropOwners()
        self.expiries = ExpiryQueue()
        self.names.dropFreeCells()
    }
}
