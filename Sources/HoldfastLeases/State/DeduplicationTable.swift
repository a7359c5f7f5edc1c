import DequeModule
import HoldfastUtilities

/// Stores the outcomes of recent operations by operation id. If an operation arrives again, it gets the stored outcome
/// and is not applied twice.
///
/// An outcome is stored until the `notAfter` of its operation, and then for another
/// `LeaseLimits.resolveWindowMilliseconds` of global time.
///
/// Global time is divided into intervals of 64 ms. Outcomes that expire in the same interval are stored together, in
/// blocks of 256. So the table finds expired outcomes without searching for them. A copy of the table shares the
/// blocks with the original, and a later change copies only the changed block.
struct DeduplicationTable: Sendable {
    /// The stored outcome of one operation.
    struct Entry: Hashable, Sendable {
        var id: OperationID
        var outcome: StoredOutcome
        /// A hash of the command. If an operation arrives with the same id but another fingerprint, a client has used
        /// the id for two different commands. The hash is 0 for the outcome `never`, because a `resolve` stores that
        /// outcome for an operation whose command has not arrived.
        var fingerprint: UInt32
        /// Identifies the interval in which the outcome expires. To save memory, this contains only the lower 16 bits
        /// of the interval's number.
        let lastInterval: UInt16

        init(id: OperationID, outcome: StoredOutcome, fingerprint: UInt32, notAfter: UInt64) {
            self.init(id, outcome, fingerprint: fingerprint, lastInterval: DeduplicationTable.lastInterval(notAfter))
        }

        fileprivate init(_ id: OperationID, _ outcome: StoredOutcome, fingerprint: UInt32, lastInterval: UInt64) {
            self.id = id
            self.outcome = outcome
            self.fingerprint = fingerprint
            self.lastInterval = UInt16(truncatingIfNeeded: lastInterval)
        }
    }

    /// An interval has `1 << intervalBits` milliseconds.
    private static let intervalBits: UInt64 = 6
    /// A block has up to `1 << blockBits` entries. `Block` supports at most 256.
    private static let blockBits = 8

    /// The maximum number of stored outcomes. It must be the same on all replicas. Only tests change it.
    var limit = LeaseLimits.storedResults
    /// For each `ResultPriority`, a global time in milliseconds. An operation with that priority is rejected if its
    /// deadline `notAfter` is at or before this time; `reject` explains why.
    private(set) var rejectedUntil = [UInt64](repeating: 0, count: ResultPriority.allCases.count)
    private(set) var count = 0
    private var blocks: [Block] = []
    private var freeBlocks: [Int] = []
    /// For each interval, the indices of its blocks in `blocks`. The first element belongs to the interval with the
    /// number `firstInterval`, the second to the next interval, and so on.
    private var intervals = Deque<[Int]>()
    private(set) var firstInterval: UInt64 = 0
    private var positions = HashIndex(parts: 256)

    static func interval(_ time: UInt64) -> UInt64 { time >> Self.intervalBits }

    /// Returns in which interval an outcome expires if its operation has this `notAfter`.
    static func lastInterval(_ notAfter: UInt64) -> UInt64 {
        let end = GlobalTime(milliseconds: notAfter).advanced(byMilliseconds: LeaseLimits.resolveWindowMilliseconds)
        return Self.interval(end.milliseconds)
    }

    // MARK: Capacity

    /// Whether the table can store another outcome of an operation with this priority.
    func hasCapacity(for priority: ResultPriority) -> Bool { self.count < priority.share(of: self.limit) }

    /// Records that an operation was rejected because the table is full.
    ///
    /// Its client is told that the operation will never be applied. But the table has no space to store its id, and a
    /// copy of the operation could arrive when there is space again. For this reason, all operations of the same
    /// priority with the same or an earlier `notAfter` are rejected from now on.
    mutating func reject(_ priority: ResultPriority, notAfter: UInt64) {
        self.rejectedUntil[priority.rawValue] = max(self.rejectedUntil[priority.rawValue], notAfter)
    }

    // MARK: Outcomes

    subscript(_ id: OperationID) -> Entry? { self.position(of: id).map { self[$0] } }

    /// Stores the outcome of an operation that is not in the table yet.
    mutating func insert(_ entry: Entry) {
        self.store(entry)
        self.count += 1
    }

    /// Keeps the outcome of an operation for longer if the new deadline `notAfter` is later than the previous one. A
    /// client can repeat an operation with a later deadline, and the table must recognize the operation until then.
    mutating func prolong(_ id: OperationID, to notAfter: UInt64) {
        guard let position = self.position(of: id) else { return }
        let interval = Self.lastInterval(notAfter)
        guard interval > self.lastInterval(of: self[position]) else { return }
        // The entry stays in its block for now. When the interval of this block has passed, `removeExpired` moves the
        // entry to a block of its new interval.
        self.blocks[position >> Self.blockBits].setLastInterval(interval, at: position & (1 << Self.blockBits - 1))
    }

    /// Removes the outcomes that have expired at the global time `now`.
    mutating func removeExpired(now: UInt64) {
        let interval = Self.interval(now)
        while self.firstInterval < interval, let blocks = self.intervals.popFirst() {
            self.firstInterval += 1
            for block in blocks { self.removeExpired(in: block) }
        }
        self.firstInterval = max(self.firstInterval, interval)
    }

    /// Empties a block whose interval has passed. Entries that must be stored for longer (see `prolong`) move to
    /// another block.
    private mutating func removeExpired(in block: Int) {
        let entries = self.blocks[block]
        self.blocks[block] = Block()
        for (offset, entry) in entries.enumerated() {
            self.positions.remove(block << Self.blockBits + offset, hash: entry.id.indexHash)
            if self.lastInterval(of: entry) >= self.firstInterval {
                self.store(entry)
            } else {
                self.count -= 1
            }
        }
        self.freeBlocks.append(block)
    }

    // MARK: Positions

    private func position(of id: OperationID) -> Int? { self.positions.find(id.indexHash) { self[$0].id == id } }

    private subscript(_ position: Int) -> Entry {
        self.blocks[position >> Self.blockBits][position & (1 << Self.blockBits - 1)]
    }

    /// Returns the number of the interval in which an entry expires. The entry contains only the lower 16 bits of this
    /// number. The other bits can be derived from `firstInterval`, because every entry expires within a few minutes.
    private func lastInterval(of entry: Entry) -> UInt64 {
        let distance = Int16(bitPattern: entry.lastInterval &- UInt16(truncatingIfNeeded: self.firstInterval))
        return self.firstInterval &+ UInt64(bitPattern: Int64(distance))
    }

    /// Stores an entry in a block of the interval in which it expires. The position of the entry consists of the index
    /// of the block and the index within the block.
    private mutating func store(_ entry: Entry) {
        let lastInterval = self.lastInterval(of: entry)
        // This loop adds at most about 2,000 intervals, because the caller has checked that `notAfter` is not far ahead
        // of global time.
        let index = Int(lastInterval - min(self.firstInterval, lastInterval))
        while self.intervals.count <= index { self.intervals.append([]) }
        let block: Int
        if let last = self.intervals[index].last, self.blocks[last].count < 1 << Self.blockBits {
            block = last
        } else {
            block = self.freeBlocks.popLast() ?? self.newBlock()
            self.intervals[index].append(block)
        }
        self.positions.insert(block << Self.blockBits + self.blocks[block].count, hash: entry.id.indexHash)
        self.blocks[block].append(entry)
    }

    private mutating func newBlock() -> Int {
        self.blocks.append(Block())
        return self.blocks.count - 1
    }

    // MARK: Copies and snapshots

    /// Removes the hash table `positions`. Call this on a copy of the table that will only be encoded. If the copy and
    /// the original shared the hash table, the next change to the original would first have to duplicate it.
    mutating func dropIndex() { self.positions = HashIndex() }

    /// Creates an empty table for the outcomes in a snapshot. Then call `restore` for each of them.
    ///
    /// - Parameters:
    ///   - now: the global time of the snapshot, in milliseconds.
    ///   - rejectedUntil: the value of this property in the snapshot.
    init(now: UInt64, rejectedUntil: [UInt64]) {
        self.firstInterval = Self.interval(now)
        self.rejectedUntil = rejectedUntil
    }

    init() {}

    /// Adds an outcome from a snapshot. The outcome expires in the interval `firstInterval + distance`.
    mutating func restore(_ id: OperationID, _ outcome: StoredOutcome, fingerprint: UInt32, distance: UInt64) {
        self.insert(Entry(id, outcome, fingerprint: fingerprint, lastInterval: self.firstInterval + distance))
    }

    /// Calls `body` once for each interval in which outcomes expire, in order. `distance` is 0 for the interval
    /// `firstInterval`, 1 for the next interval, and so on. `entries` are the outcomes that expire in the interval,
    /// sorted by id. Snapshots contain the outcomes in this order.
    ///
    /// The outcomes are not returned in one array, because sorting a copy of all of them would take too much memory.
    func forEachInterval(_ body: (_ distance: Int, _ entries: [Entry]) -> Void) {
        var entries: [Entry] = []
        /// Entries that expire later than the other entries of their block; see `prolong`. The key is their `distance`.
        var prolonged: [Int: [Entry]] = [:]
        for index in self.intervals.indices {
            entries.removeAll(keepingCapacity: true)
            for block in self.intervals[index] {
                for entry in self.blocks[block] {
                    let distance = self.distance(of: entry)
                    if distance > index {
                        prolonged[distance, default: []].append(entry)
                    } else {
                        entries.append(entry)
                    }
                }
            }
            entries += prolonged.removeValue(forKey: index) ?? []
            entries.sort { $0.id < $1.id }
            if !entries.isEmpty { body(index, entries) }
        }
        for (distance, entries) in prolonged.sorted(by: { $0.key < $1.key }) {
            body(distance, entries.sorted { $0.id < $1.id })
        }
    }

    /// Returns how many intervals after `firstInterval` this entry expires.
    private func distance(of entry: Entry) -> Int { Int(self.lastInterval(of: entry) - self.firstInterval) }
}

extension DeduplicationTable {
    /// Stores up to 256 entries. An entry needs 16 bytes if its id differs from the previous entry's only in the lowest
    /// byte. This is usual if a controller or the client library has chosen the ids of a bulk call. An entry with a
    /// random id needs 32 bytes.
    private struct Block: RandomAccessCollection, Sendable {
        private struct Record {
            var outcome: StoredOutcome
            var fingerprint: UInt32
            var lastInterval: UInt16
            /// The entry's id is `baseIDs[baseIndex]` plus `lowestByte`.
            var baseIndex: UInt8
            var lowestByte: UInt8
        }

        private var records: ContiguousArray<Record> = []
        /// The ids of the entries, with 0 in the lowest byte. Consecutive entries with the same base id store it only
        /// once.
        private var baseIDs: ContiguousArray<OperationID> = []

        var startIndex: Int { 0 }
        var endIndex: Int { self.records.count }

        @inline(__always)
        subscript(index: Int) -> Entry {
            let record = self.records[index]
            var id = self.baseIDs[Int(record.baseIndex)]
            id.low |= UInt64(record.lowestByte)
            return Entry(id, record.outcome, fingerprint: record.fingerprint, lastInterval: UInt64(record.lastInterval))
        }

        mutating func append(_ entry: Entry) {
            let baseID = OperationID(high: entry.id.high, low: entry.id.low & ~0xFF)
            if self.baseIDs.last != baseID { self.baseIDs.append(baseID) }
            self.records.append(
                Record(
                    outcome: entry.outcome,
                    fingerprint: entry.fingerprint,
                    lastInterval: entry.lastInterval,
                    baseIndex: UInt8(self.baseIDs.count - 1),
                    lowestByte: UInt8(truncatingIfNeeded: entry.id.low)
                )
            )
        }

        mutating func setLastInterval(_ interval: UInt64, at index: Int) {
            self.records[index].lastInterval = UInt16(truncatingIfNeeded: interval)
        }
    }
}

/// Determines which operations are rejected first when the deduplication table is nearly full: claims first, then
/// extensions, and critical operations last.
enum ResultPriority: Int, CaseIterable, Sendable {
    case claim
    case extend
    case critical

    init(_ command: LeaseCommand) {
        switch command {
        case .claim(let key, _, _), .candidate(let key, _, _, _, _):
            self = key.isSingularController ? .critical : .claim
        case .extend(let key, _, _): self = key.isSingularController || key.isSession ? .critical : .extend
        case .replaceRecord: self = .claim
        case .revoke, .pin, .unpin, .resolve, .changeAccount, .rotateToken, .changeModel, .changeRestoration:
            self = .critical
        }
    }

    /// Returns how many outcomes the table can contain before it rejects operations of this priority. `limit` is the
    /// maximum for all priorities. For example, claims are rejected when three quarters of the table are in use.
    func share(of limit: Int) -> Int {
        switch self {
        case .claim: limit / 4 * 3
        case .extend: limit / 16 * 15
        case .critical: limit
        }
    }
}

/// The outcome of an operation, stored in 64 bits. It consists of a kind and a fencing token. The kinds `granted`,
/// `held` and `denied` refer to a lease that has a holder, and the token identifies its grant. For all other kinds, the
/// token is 0.
///
/// The holder's name and the remaining time are not stored. They are read from the lease each time the outcome is
/// returned.
struct StoredOutcome: Hashable, Sendable {
    enum Kind: UInt8, Hashable, Sendable {
        case granted = 1
        case held = 2
        case notHeld = 3
        case revoked = 4
        case revoking = 5
        case unpinned = 6
        case pinned = 7
        /// The operation was not applied. A `resolve` has reported this to a client, so the operation must never be
        /// applied.
        case never = 8
        case tooManyLeases = 9
        case tooManyPins = 10
        case tooManyTokens = 11
        case tooManyCandidates = 12
        case noSession = 13
        case accountChanged = 14
        /// A claim or an extension was denied, because the holder's tenure was being revoked. Before log entries of
        /// version 10, this was stored as `revoking`, like a successful revoke.
        case denied = 15
        case modelRemoved = 16
        case closed = 17

        var hasToken: Bool { self == .granted || self == .held || self == .denied }
    }

    /// Contains the fencing token in the lower 53 bits, and the kind in the bits above them.
    private var word: UInt64
    private static let tokenBits: UInt64 = 53

    init(_ kind: Kind, token: UInt64 = 0) {
        self.word = UInt64(kind.rawValue) << Self.tokenBits | token & FencingToken.largest
    }

    // The kind is always valid, because only the initializer sets `word`. So `?? .never` is never used.
    var kind: Kind { Kind(rawValue: UInt8(truncatingIfNeeded: self.word >> Self.tokenBits)) ?? .never }
    var token: UInt64 { self.word & FencingToken.largest }
}
