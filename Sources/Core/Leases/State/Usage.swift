/// How much of the replicated state one account uses.
package struct Usage: Sendable, Hashable {
    /// Held leases and candidacies.
    package var leases = 0
    package var pins = 0

    package init() {}
}

/// Counts leases or pins for each owner; see `Holder.owner(of:)`. Snapshots do not contain the counts, because the reader derives them.
struct OwnerCounts: Sendable {
    private var counts: [Int: Int32] = [:]

    /// Returns a hash of the owner, which needs less memory than its name.
    static func key(_ name: UnsafeRawBufferPointer) -> Int {
        var hasher = Hasher()
        hasher.combine(bytes: UnsafeRawBufferPointer(rebasing: Holder.ownerBytes(of: name)))
        return hasher.finalize()
    }

    subscript(key: Int) -> Int { Int(self.counts[key] ?? 0) }

    mutating func add(_ change: Int, for name: UnsafeRawBufferPointer) { self.add(change, to: Self.key(name)) }

    mutating func add(_ change: Int, to key: Int) {
        let count = self[key] + change
        assert(count >= 0)
        self.counts[key] = count == 0 ? nil : Int32(count)
    }
}

extension LeaseState {
    /// Returns what the owner of this name holds. A candidacy that has ended counts for up to one more second.
    package func usage(of name: String) -> Usage {
        let owner = name.withBytes(OwnerCounts.key)
        var usage = Usage()
        usage.leases = self.table.leasesByOwner[owner] + self.table.candidates.byOwner[owner]
        usage.pins = self.table.pinsByOwner[owner]
        return usage
    }

    /// Returns the candidates for a lease. The caller can search the result without holding the replica's lock.
    package func candidates(for key: LeaseKey) -> some Sequence<Holder> {
        (self.table.candidates.byLease[key] ?? []).lazy
            .filter { [now = self.globalTime.milliseconds] in $0.end == 0 || $0.end >= now }.map(\.holder)
    }

    /// Removes ended candidacies from `usage`. Call this once in each second of global time.
    mutating func stopCountingEndedCandidacies() {
        for group in self.table.candidates.groups.keys {
            let hasEnded =
                group.session.map { self.table.slot(of: $0) == nil }
                ?? (group.second < self.globalTime.milliseconds / 1_000)
            if hasEnded { self.table.candidates.stopCounting(group) }
        }
    }
}
