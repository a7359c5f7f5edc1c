/// A hash table that finds numbers by a 64-bit hash. For example, the numbers can be the positions of keys in an array.
///
/// The table does not store the keys. Two keys can have the same hash, so `find` passes each candidate number to a
/// closure, which checks whether that number belongs to the wanted key. The hashes must be evenly distributed in all
/// bits, and the numbers must fit into 32 bits.
///
/// The table uses open addressing without tombstones. It can consist of several smaller tables, its parts, which grow
/// at different times. A single table with several million slots would block the caller for many milliseconds while it
/// grows.
@usableFromInline package struct HashIndex: Sendable {
    @usableFromInline var parts: ContiguousArray<Part>

    /// Creates an empty index.
    ///
    /// - Parameter parts: the number of hash tables, a power of two. Use 1 unless the index can have more than 100,000
    ///   entries.
    package init(parts: Int = 1) {
        self.parts = ContiguousArray(repeating: Part(), count: parts)
    }

    /// Returns the first number with this hash for which `isMatch` returns true.
    @inlinable @inline(__always)
    package func find(_ hash: UInt64, where isMatch: (Int) -> Bool) -> Int? {
        self.parts[self.part(of: hash)].find(hash, where: isMatch)
    }

    /// Adds a number. The number must not be in the index yet.
    package mutating func insert(_ number: Int, hash: UInt64) {
        self.parts[self.part(of: hash)].insert(Part.slot(hash, number))
    }

    /// Removes a number that was inserted with this hash.
    package mutating func remove(_ number: Int, hash: UInt64) {
        self.parts[self.part(of: hash)].remove(Part.slot(hash, number))
    }

    /// Returns the position in `parts` of the part that contains this hash. It depends on the upper half of the hash,
    /// because the lower half selects the slot within the part.
    @inlinable
    func part(of hash: UInt64) -> Int { Int(truncatingIfNeeded: hash >> 40) & (self.parts.count - 1) }
}

extension HashIndex {
    /// One of the hash tables that a `HashIndex` consists of. A free slot contains 0. A used slot contains the lower
    /// half of the hash in its upper 32 bits, and the number plus one in its lower 32 bits.
    @usableFromInline
    struct Part: Sendable {
        @usableFromInline var slots: ContiguousArray<UInt64> = []
        private var count = 0

        static func slot(_ hash: UInt64, _ number: Int) -> UInt64 { hash << 32 | UInt64(number + 1) }

        @inlinable @inline(__always)
        func find(_ hash: UInt64, where isMatch: (Int) -> Bool) -> Int? {
            self.slots.withUnsafeBufferPointer { slots in
                guard !slots.isEmpty else { return nil }
                let mask = slots.count - 1
                let tag = UInt32(truncatingIfNeeded: hash)
                var index = Int(tag) & mask
                while slots[index] != 0 {
                    if UInt32(truncatingIfNeeded: slots[index] >> 32) == tag {
                        let number = Int(UInt32(truncatingIfNeeded: slots[index])) - 1
                        if isMatch(number) { return number }
                    }
                    index = (index + 1) & mask
                }
                return nil
            }
        }

        mutating func insert(_ slot: UInt64) {
            self.count += 1
            if 4 * self.count > 3 * self.slots.count { self.grow() }
            self.place(slot)
        }

        mutating func remove(_ slot: UInt64) {
            guard var free = self.index(of: slot) else { return }
            self.count -= 1
            guard self.count > 0 else {
                self.slots = []
                return
            }
            let mask = self.slots.count - 1
            self.slots.withUnsafeMutableBufferPointer { slots in
                // Close the gap that the removed entry leaves. A lookup begins at the slot that the hash selects
                // (`preferred`) and stops at the first free slot, so the gap could hide the entries after it. Move a
                // later entry into the gap, and repeat this for the gap that the moved entry leaves. Never move an
                // entry to a slot before its preferred slot, because lookups would not find it there.
                var next = (free + 1) & mask
                while slots[next] != 0 {
                    let preferred = Int(truncatingIfNeeded: slots[next] >> 32) & mask
                    if (next - preferred) & mask >= (next - free) & mask {
                        slots[free] = slots[next]
                        free = next
                    }
                    next = (next + 1) & mask
                }
                slots[free] = 0
            }
        }

        private func index(of slot: UInt64) -> Int? {
            guard !self.slots.isEmpty else { return nil }
            let mask = self.slots.count - 1
            var index = Int(truncatingIfNeeded: slot >> 32) & mask
            while self.slots[index] != slot {
                if self.slots[index] == 0 { return nil }
                index = (index + 1) & mask
            }
            return index
        }

        private mutating func grow() {
            let old = self.slots
            self.slots = ContiguousArray(repeating: 0, count: max(4, 2 * old.count))
            for slot in old where slot != 0 { self.place(slot) }
        }

        private mutating func place(_ slot: UInt64) {
            self.slots.withUnsafeMutableBufferPointer { slots in
                let mask = slots.count - 1
                var index = Int(truncatingIfNeeded: slot >> 32) & mask
                while slots[index] != 0 { index = (index + 1) & mask }
                slots[index] = slot
            }
        }
    }
}
