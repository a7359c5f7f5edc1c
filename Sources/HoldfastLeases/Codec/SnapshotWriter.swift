import DequeModule
import HoldfastConsensus
import HoldfastUtilities

/// Describes the first byte of an encoded operation result. Snapshots contain the results of recent operations.
///
/// The lower four bits contain the kind of the result. The next two bits are flags. Each flag shows that a value is
/// left out because the reader can derive it, usually from the previous result.
enum ResultEncoding {
    static let kindBits: UInt8 = 0b0000_1111
    /// Set if the operation id is the previous result's id plus 1. The id is then left out.
    static let hasNextID: UInt8 = 0b0001_0000
    /// Set if the result expires in the same 64 ms interval as the previous result (see `DeduplicationTable`). The
    /// interval is then left out. The first result has no previous one, so it is compared with the interval that
    /// contains the snapshot's global time.
    static let hasSameInterval: UInt8 = 0b0010_0000
    /// The fifth bit of the kind.
    static let highKindBit: UInt8 = 0b0100_0000
    static let unusedBits: UInt8 = 0b1000_0000
    /// The size of the shortest encoded result, in bytes. The reader uses it to check whether the data is long enough
    /// for the stated number of results.
    static let shortest = 5

    static func bits(of kind: StoredOutcome.Kind) -> UInt8 {
        kind.rawValue & Self.kindBits | kind.rawValue << 2 & Self.highKindBit
    }

    /// Returns nil if a snapshot of this version cannot contain the kind in `byte`.
    static func kind(in byte: UInt8, version: UInt8) -> StoredOutcome.Kind? {
        let number = byte & Self.kindBits | (byte & Self.highKindBit) >> 2
        guard byte & Self.unusedBits == 0, version >= 9 || number < StoredOutcome.Kind.denied.rawValue else {
            return nil
        }
        return StoredOutcome.Kind(rawValue: number)
    }
}

extension OperationID {
    /// This id plus 1. The operations of one call can have consecutive ids.
    var next: OperationID { OperationID(high: self.high, low: self.low &+ 1) }
}

/// The flags of a lease in a snapshot.
enum SnapshotFlags {
    static let isRevoking: UInt8 = 1
    /// Set if the lease lasts as long as a session. The snapshot then contains the session's fencing token instead of
    /// the lease's end time.
    static let isInSession: UInt8 = 2
    /// Set if the lease has a priority above 0. The priority follows in the next byte.
    static let hasPriority: UInt8 = 4
    /// Set if the lease is a session to which other leases belong or have belonged. The snapshot then also contains the
    /// session's version.
    static let isSession: UInt8 = 8
    /// Set if the lease is a session that has ended, but whose leases have not all been removed yet.
    static let isEnding: UInt8 = 16
    /// Set if the session has ended because it was revoked.
    static let isSessionRevoked: UInt8 = 32
    /// Set if the lease was granted to a waiting candidate that has not claimed or extended it since; see
    /// `LeaseTable.unconfirmed`.
    static let isUnconfirmed: UInt8 = 64

    static func all(inVersion version: UInt8) -> UInt8 { version >= 8 ? 127 : 63 }
}

extension LeaseState {
    static let snapshotMagic: StaticString = "HFLS"

    /// Encodes the whole state as a snapshot, with a checksum at the end.
    ///
    /// All replicas that have applied the same log entries must return the same bytes, even if they store the leases in
    /// different orders. So the leases are written sorted by token, the pins by key, and the results by the interval in
    /// which they expire and then by id.
    ///
    /// Encoding takes long when there are many leases. In that case, call this on a `frozen` copy in another thread, so
    /// that the state can apply log entries in the meantime.
    package func encodedSnapshot() -> [UInt8] {
        var bytes: [UInt8] = []
        // Reserve more than is usually needed. Unused memory pages cost nothing, whereas an array that outgrows its
        // capacity briefly needs both its old and its new buffer.
        bytes.reserveCapacity(
            1_024 + self.bytes + 2_048 * self.history.entries.count + 512 * self.accounts.count + 32
                * self.results.count
        )
        let magic = UnsafeBufferPointer(
            start: Self.snapshotMagic.utf8Start,
            count: Self.snapshotMagic.utf8CodeUnitCount
        )
        bytes.append(contentsOf: magic)
        bytes.append(self.formats.snapshot)
        bytes.append(varint: self.globalTime.milliseconds)
        bytes.append(varint: self.lastToken.rawValue)
        self.table.encode(into: &bytes)
        self.results.encode(into: &bytes)
        self.history.encode(into: &bytes)
        self.accounts.encode(into: &bytes)
        self.accounts.encodeOldTokens(into: &bytes)
        bytes.append(varint: self.cursorBase)
        bytes.append(word: self.salt)
        if self.formats.snapshot >= 9 {
            bytes.append(varint: self.tokenOffset)
            self.removedModels.encode(into: &bytes)
            bytes.append(flag: self.restoration != nil)
            self.restoration?.encode(into: &bytes, snapshot: self.formats.snapshot)
        }
        if self.formats.snapshot >= 10 {
            bytes.append(varint: self.service.since.milliseconds)
            bytes.append(varint: self.service.lastDate)
            self.records.encode(into: &bytes)
        }
        bytes.append(word: bytes.withUnsafeBytes(Self.snapshotChecksum))
        return bytes
    }

    static func snapshotChecksum(of bytes: UnsafeRawBufferPointer) -> UInt64 {
        var hash = StableHash()
        hash.combine(bytes: bytes)
        return hash.value
    }
}

extension LeaseTable {
    fileprivate func encode(into bytes: inout [UInt8]) {
        // Write each pair of namespace and model once, in sorted order. Leases and pins then contain only the position
        // of their pair in this list.
        let groups = self.groups.sortedNumbers
        var positions = [UInt64](repeating: 0, count: self.groups.keys.count)
        bytes.append(varint: UInt64(groups.count))
        for (position, number) in groups.enumerated() {
            positions[number] = UInt64(position)
            bytes.append(text: self.groups.keys[number].namespace)
            bytes.append(text: self.groups.keys[number].model)
        }

        var leases: [(slot: Int, token: UInt64)] = []
        leases.reserveCapacity(self.count)
        self.leases.forEach { slot, lease in if lease.token != 0 { leases.append((slot, lease.token)) } }
        leases.sort { $0.token < $1.token }
        bytes.append(varint: UInt64(leases.count))
        for (slot, _) in leases {
            let lease = self.leases[slot]
            bytes.append(varint: positions[Int(lease.group)])
            self.names.withTexts(at: lease.names) { name, holder in
                bytes.append(text: name)
                bytes.append(text: holder)
            }
            bytes.append(varint: lease.token)
            bytes.append(varint: lease.isInSession ? self.leases[Int(lease.end)].token : lease.end)
            let session = self.sessions[slot]
            let unconfirmed = self.unconfirmed.contains(slot) ? SnapshotFlags.isUnconfirmed : 0
            bytes.append(
                unconfirmed | (lease.isRevoking ? SnapshotFlags.isRevoking : 0)
                    | (lease.isInSession ? SnapshotFlags.isInSession : 0)
                    | (lease.priority > 0 ? SnapshotFlags.hasPriority : 0)
                    | (session == nil ? 0 : SnapshotFlags.isSession)
                    | (session?.isEnding == true ? SnapshotFlags.isEnding : 0)
                    | (session?.isRevoked == true ? SnapshotFlags.isSessionRevoked : 0)
            )
            if lease.priority > 0 { bytes.append(lease.priority) }
            if let session { bytes.append(varint: session.version) }
        }

        bytes.append(varint: UInt64(self.pins.count))
        for (key, entities) in self.pins.sorted(by: { $0.key < $1.key }) {
            bytes.append(varint: self.groups.number(of: key).map { positions[$0] } ?? 0)
            bytes.append(text: key.name)
            bytes.append(varint: UInt64(entities.count))
            for entity in entities { bytes.append(text: entity) }
        }

        bytes.append(varint: UInt64(self.candidates.byLease.count))
        for (key, candidates) in self.candidates.byLease.sorted(by: { $0.key < $1.key }) {
            bytes.append(varint: self.groups.number(of: key).map { positions[$0] } ?? 0)
            bytes.append(text: key.name)
            bytes.append(varint: UInt64(candidates.count))
            for candidate in candidates {
                bytes.append(text: candidate.holder.text)
                switch candidate.end {
                case .time(let end):
                    bytes.append(varint: end)
                    bytes.append(candidate.priority | (candidate.isStandby ? Candidate.standbyBit : 0))
                case .session(_, let token):
                    bytes.append(varint: 0)
                    bytes.append(candidate.priority)
                    bytes.append(varint: token)
                }
            }
        }
    }
}

extension AccountTable {
    fileprivate func encode(into bytes: inout [UInt8]) {
        bytes.append(varint: self.version)
        bytes.append(varint: UInt64(self.accounts.count))
        for (name, account) in self.accounts.sorted(by: { $0.key < $1.key }) {
            bytes.append(text: name)
            account.encode(into: &bytes)
        }
        bytes.append(varint: UInt64(self.models.count))
        for (name, model) in self.models.sorted(by: { $0.key < $1.key }) {
            bytes.append(text: name)
            model.encode(into: &bytes)
        }
    }

    fileprivate func encodeOldTokens(into bytes: inout [UInt8]) {
        bytes.append(varint: UInt64(self.oldTokens.count))
        for (name, token) in self.oldTokens.sorted(by: { $0.key < $1.key }) {
            bytes.append(text: name)
            bytes.append(text: token.hash)
            bytes.append(varint: token.end)
        }
    }
}

extension LeaseHistory {
    fileprivate func encode(into bytes: inout [UInt8]) {
        bytes.append(varint: UInt64(self.entries.count))
        for entry in self.entries {
            let (kind, key, holder, token): (UInt8, LeaseKey, Holder, FencingToken) =
                switch entry.event {
                case .claimed(let key, let holder, let token): (1, key, holder, token)
                case .expired(let key, let holder, let token): (2, key, holder, token)
                case .revoked(let key, let holder, let token): (entry.isRelease ? 4 : 3, key, holder, token)
                }
            bytes.append(kind)
            bytes.append(key)
            bytes.append(text: holder.text)
            bytes.append(varint: token.rawValue)
            bytes.append(varint: entry.date)
        }
    }
}

extension DeduplicationTable {
    fileprivate func encode(into bytes: inout [UInt8]) {
        for notAfter in self.rejectedUntil { bytes.append(varint: notAfter) }
        bytes.append(varint: UInt64(self.count))
        var nextID: OperationID?
        var lastDistance = 0
        self.forEachInterval { distance, entries in
            for entry in entries {
                let outcome = entry.outcome
                let hasNextID = entry.id == nextID
                let hasSameInterval = distance == lastDistance
                bytes.append(
                    ResultEncoding.bits(of: outcome.kind)
                        | (hasNextID ? ResultEncoding.hasNextID : 0)
                        | (hasSameInterval ? ResultEncoding.hasSameInterval : 0)
                )
                if !hasNextID { bytes.append(entry.id) }
                if !hasSameInterval { bytes.append(varint: UInt64(distance - lastDistance)) }
                bytes.append(word32: entry.fingerprint)
                if outcome.kind.hasToken { bytes.append(varint: outcome.token) }
                nextID = entry.id.next
                lastDistance = distance
            }
        }
    }
}
