/// The slots of all leases, sorted by their keys. The caller compares the keys, because this type does not store them.
///
/// The slots are stored in short arrays, like the leaves of a B-tree. So a change moves few of them, and a copy shares all
/// unchanged arrays with the original.
struct SortedSlots: Sendable {
    private static let leafCapacity = 512

    /// None of these arrays is empty.
    private var leaves: [[UInt32]] = []
    /// Where the last slot was inserted. Leases with consecutive names are often claimed together, so `insert` tries the next
    /// position first.
    private var last = (leaf: 0, index: 0)

    /// Adds a slot. `isBefore` must return whether the key in another slot is smaller than the new one.
    @inline(__always)
    mutating func insert(_ slot: Int, isBefore: (Int) -> Bool) {
        guard !self.leaves.isEmpty else { return self.leaves.append([UInt32(slot)]) }
        let (leaf, index) = self.positionAfterLast(isBefore) ?? self.position(isBefore)
        self.leaves[leaf].insert(UInt32(slot), at: index)
        self.last = (leaf, index)
        guard self.leaves[leaf].count == Self.leafCapacity else { return }
        let upper = Array(self.leaves[leaf].suffix(Self.leafCapacity / 2))
        self.leaves[leaf].removeLast(upper.count)
        self.leaves.insert(upper, at: leaf + 1)
    }

    /// Removes the first slot for which `isBefore` returns false. There must be such a slot.
    mutating func removeFirst(notBefore isBefore: (Int) -> Bool) {
        let (leaf, index) = self.position(isBefore)
        self.leaves[leaf].remove(at: index)
        if self.leaves[leaf].isEmpty {
            self.leaves.remove(at: leaf)
        } else if leaf > 0, self.leaves[leaf - 1].count + self.leaves[leaf].count < Self.leafCapacity / 4 {
            let small = self.leaves.remove(at: leaf)
            self.leaves[leaf - 1] += small
        }
    }

    /// Calls `body` with the slots in order, from the first one for which `isBefore` returns false, until `body` returns false.
    func forEach(notBefore isBefore: (Int) -> Bool, _ body: (Int) -> Bool) {
        guard !self.leaves.isEmpty else { return }
        let (first, index) = self.position(isBefore)
        for leaf in first..<self.leaves.count {
            for slot in self.leaves[leaf].dropFirst(leaf == first ? index : 0) where !body(Int(slot)) { return }
        }
    }

    /// Returns the position after `last` if the key belongs there. `last` may be outdated, so this compares the key with both neighbours.
    @inline(__always)
    private func positionAfterLast(_ isBefore: (Int) -> Bool) -> (leaf: Int, index: Int)? {
        let (leaf, index) = self.last
        guard leaf < self.leaves.count, index < self.leaves[leaf].count, isBefore(Int(self.leaves[leaf][index])) else {
            return nil
        }
        let next = self.leaves[leaf].dropFirst(index + 1).first ?? self.leaves.dropFirst(leaf + 1).first?.first
        return next.map { isBefore(Int($0)) } == true ? nil : (leaf, index + 1)
    }

    @inline(__always)
    private func position(_ isBefore: (Int) -> Bool) -> (leaf: Int, index: Int) {
        let leaf = Self.search(self.leaves.count - 1) { isBefore(Int(self.leaves[$0][self.leaves[$0].count - 1])) }
        let slots = self.leaves[leaf]
        return (leaf, Self.search(slots.count) { isBefore(Int(slots[$0])) })
    }

    /// Returns the first number below `count` for which `isBefore` returns false, or `count`.
    @inline(__always)
    private static func search(_ count: Int, _ isBefore: (Int) -> Bool) -> Int {
        var (low, high) = (0, count)
        while low < high {
            let middle = (low + high) / 2
            if isBefore(middle) { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
