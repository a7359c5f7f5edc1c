/// A priority queue of operations. The operation with the earliest `expiry` comes first. `OperationScheduler.insert`
/// chooses `expiry`, for example the time at which the lease expires. If two operations have the same `expiry`, the one
/// that arrived first comes first. The queue contains only the slot numbers of the operations; see `SlotStorage`.
///
/// The queue also stores the position of each slot in the heap, so that any operation can be removed in O(log n). Each
/// node has four children. With two children, the heap would be deeper and slower.
struct ExpiryHeap: Sendable {
    private struct Entry: Sendable {
        var expiry: Double
        var arrival: UInt64
        var slot: Int32

        func isBefore(_ other: Entry) -> Bool {
            self.expiry != other.expiry ? self.expiry < other.expiry : self.arrival < other.arrival
        }
    }

    private var entries: ContiguousArray<Entry> = []
    /// The position of each slot in `entries`. This array is indexed by the slot number.
    private var positions: ContiguousArray<Int32> = []
    private var arrivals: UInt64 = 0

    var count: Int { self.entries.count }
    var first: Int32? { self.entries.first?.slot }

    mutating func insert(_ slot: Int32, expiry: Double) {
        while self.positions.count <= Int(slot) { self.positions.append(0) }
        self.arrivals += 1
        let entry = Entry(expiry: expiry, arrival: self.arrivals, slot: slot)
        self.entries.append(entry)
        self.moveUp(entry, from: self.entries.count - 1)
    }

    mutating func remove(_ slot: Int32) {
        let index = Int(self.positions[Int(slot)])
        let last = self.entries.removeLast()
        guard index < self.entries.count else { return }
        if index > 0, last.isBefore(self.entries[(index - 1) / 4]) {
            self.moveUp(last, from: index)
        } else {
            self.moveDown(last, from: index)
        }
    }

    /// Replaces `slot` with `replacement`, which gets the same expiry and the same position in the heap.
    mutating func replace(_ slot: Int32, with replacement: Int32) {
        while self.positions.count <= Int(replacement) { self.positions.append(0) }
        var entry = self.entries[Int(self.positions[Int(slot)])]
        entry.slot = replacement
        self.store(entry, at: Int(self.positions[Int(slot)]))
    }

    private mutating func moveUp(_ entry: Entry, from start: Int) {
        var index = start
        while index > 0, entry.isBefore(self.entries[(index - 1) / 4]) {
            self.store(self.entries[(index - 1) / 4], at: index)
            index = (index - 1) / 4
        }
        self.store(entry, at: index)
    }

    private mutating func moveDown(_ entry: Entry, from start: Int) {
        var index = start
        while index * 4 + 1 < self.entries.count {
            var first = index * 4 + 1
            for child in first + 1..<min(first + 4, self.entries.count)
            where self.entries[child].isBefore(self.entries[first]) {
                first = child
            }
            guard self.entries[first].isBefore(entry) else { break }
            self.store(self.entries[first], at: index)
            index = first
        }
        self.store(entry, at: index)
    }

    private mutating func store(_ entry: Entry, at index: Int) {
        self.entries[index] = entry
        self.positions[Int(entry.slot)] = Int32(index)
    }
}
