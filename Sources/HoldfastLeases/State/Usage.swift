/// How much of the replicated state something occupies, in leases, pins and bytes.
package struct Usage: Sendable, Hashable, AdditiveArithmetic {
    package static let zero = Usage()

    /// Held leases, candidacies and records.
    package var leases: Int
    package var pins: Int
    package var bytes: Int

    package init(leases: Int = 0, pins: Int = 0, bytes: Int = 0) {
        (self.leases, self.pins, self.bytes) = (leases, pins, bytes)
    }

    package static func + (left: Usage, right: Usage) -> Usage {
        Usage(leases: left.leases + right.leases, pins: left.pins + right.pins, bytes: left.bytes + right.bytes)
    }

    package static func - (left: Usage, right: Usage) -> Usage {
        Usage(leases: left.leases - right.leases, pins: left.pins - right.pins, bytes: left.bytes - right.bytes)
    }

    /// The bytes that are counted for a lease, a candidacy or a pin, in addition to the lengths of its names.
    static let recordBytes = 64

    static func bytes(of key: LeaseKey, _ holderOrEntity: String) -> Int {
        Self.recordBytes + key.namespace.utf8.count + key.name.utf8.count + holderOrEntity.utf8.count
    }
}

/// How many leases, pins and bytes each user has in each model. `Holder.owner(of:)` determines the user. Snapshots do
/// not contain this table, because it is rebuilt when a snapshot is read.
struct UsageTable: Sendable {
    private(set) var bytes = 0
    /// The usage of each user in each model. The dictionary's key is a hash of both names, which needs less memory than
    /// the names.
    private var byOwner: [Int: Usage] = [:]

    private static func key(_ name: String, _ model: String) -> Int {
        var hasher = Hasher()
        hasher.combine(bytesOf: model)
        name.withBytes { hasher.combine(bytes: UnsafeRawBufferPointer(rebasing: Holder.ownerBytes(of: $0))) }
        return hasher.finalize()
    }

    subscript(name: String, model: String) -> Usage { self.byOwner[Self.key(name, model)] ?? .zero }

    mutating func add(_ change: Usage, for name: String, model: String) {
        let key = Self.key(name, model)
        let usage = (self.byOwner[key] ?? .zero) + change
        assert(usage.bytes >= 0)
        self.byOwner[key] = usage == .zero ? nil : usage
        self.bytes += change.bytes
    }

    mutating func dropOwners() { self.byOwner = [:] }
}

extension LeaseState {
    /// The size of all leases, candidacies, pins and records.
    package var bytes: Int { self.table.usage.bytes + self.table.candidates.usage.bytes + self.records.usage.bytes }

    /// Returns the leases, pins and bytes that a user has in these models. `name` is any holder name of that user. A
    /// candidacy that has ended is usually counted for up to one more second.
    package func usage(of name: String, in models: [String]) -> Usage {
        models.reduce(.zero) { (sum: Usage, model: String) in
            let leases: Usage = self.table.usage[name, model] + self.table.candidates.usage[name, model]
            return sum + leases + (self.records.byKey.isEmpty ? .zero : self.records.usage[name, model])
        }
    }

    /// Returns how many leases, pins and bytes a command can add to the state.
    package func growth(by command: LeaseCommand) -> Usage {
        switch command {
        case .claim(let key, let holder, _), .candidate(let key, let holder, _, _, _):
            let new = Usage(leases: 1, bytes: Usage.bytes(of: key, holder.text))
            guard let slot = self.table.slot(of: key), !self.hasEnded(slot) else { return new }
            guard case .candidate = command, !self.table.isHeld(slot, by: holder) else {
                // The lease is held now, but a revoke can free it before this claim is applied. The claimant's name
                // then replaces the current holder's, so the state grows by the difference in length.
                let current = self.table.names.withTexts(at: self.table.leases[slot].names) { $1.count }
                return Usage(bytes: max(holder.text.utf8.count - current, 0))
            }
            guard let old = self.table.candidates.find(holder, for: key)?.candidate else { return new }
            return Usage(bytes: max(holder.text.utf8.count - old.holder.text.utf8.count, 0))
        case .pin(let key, let entity):
            return self.pins(key).contains(where: entity.hasSameBytes)
                ? .zero : Usage(pins: 1, bytes: Usage.bytes(of: key, entity))
        case .replaceRecord(let key, let previous, let new):
            return previous == nil && new != nil ? RecordTable.usage(of: key) : .zero
        case .extend, .revoke, .unpin, .resolve, .changeAccount, .rotateToken, .changeModel, .changeRestoration:
            return .zero
        }
    }
}
