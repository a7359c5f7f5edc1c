/// An amount of replicated state.
package struct Usage: Sendable, Hashable, AdditiveArithmetic {
    package static let zero = Usage()

    /// Held leases and candidacies.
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

    /// The size of a lease, a candidacy or a pin without its texts.
    static let recordBytes = 64

    static func bytes(of key: LeaseKey, _ holderOrEntity: String) -> Int {
        Self.recordBytes + key.namespace.utf8.count + key.name.utf8.count + holderOrEntity.utf8.count
    }
}

/// The usage of each owner in each model; see `Holder.owner(of:)`. Snapshots do not contain it, because the reader
/// derives it.
struct UsageTable: Sendable {
    private(set) var bytes = 0
    /// The keys are hashes, which need less memory than names.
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
    /// The size of all leases, candidacies and pins.
    package var bytes: Int { self.table.usage.bytes + self.table.candidates.usage.bytes }

    /// Returns what the owner of this name holds in these models. A candidacy that has ended usually counts for one
    /// more second.
    package func usage(of name: String, in models: [String]) -> Usage {
        models.reduce(.zero) { $0 + self.table.usage[name, $1] + self.table.candidates.usage[name, $1] }
    }

    /// Returns how many leases, pins and bytes a command can add to the state.
    package func growth(by command: LeaseCommand) -> Usage {
        switch command {
        case .claim(let key, let holder, _), .candidate(let key, let holder, _, _, _):
            let new = Usage(leases: 1, bytes: Usage.bytes(of: key, holder.text))
            guard let slot = self.table.slot(of: key), !self.hasEnded(slot) else { return new }
            guard case .candidate = command, !self.table.isHeld(slot, by: holder) else {
                // The lease is held now, but a revoke can be applied before this claim. The claim then replaces the
                // text of the current holder.
                let current = self.table.names.withTexts(at: self.table.leases[slot].names) { $1.count }
                return Usage(bytes: max(holder.text.utf8.count - current, 0))
            }
            guard let old = self.table.candidates.find(holder, for: key)?.candidate else { return new }
            return Usage(bytes: max(holder.text.utf8.count - old.holder.text.utf8.count, 0))
        case .pin(let key, let entity):
            return self.pins(key).contains(where: entity.hasSameBytes)
                ? .zero : Usage(pins: 1, bytes: Usage.bytes(of: key, entity))
        case .extend, .revoke, .unpin, .resolve, .changeAccount, .rotateToken, .changeModel: return .zero
        }
    }
}
