/// Stores the properties of the queued operations. Each operation is in a slot with a number. Lists and heaps contain
/// only these numbers, so they need no memory allocation for each operation.
struct SlotStorage: Sendable {
    struct Slot: Sendable {
        var operation: QueuedOperation
        /// When the operation was queued, in seconds since boot.
        var queuedAt: Double
        /// The next slot in a `SlotList`. For an extension, the slot of the older extension that was merged into it.
        var next: Int32?
        /// The previous slot in a `SlotList`. For an extension, the slot of the newer extension into which it was
        /// merged.
        var previous: Int32?
        /// How many older extensions were merged into this one, including those that were rejected later.
        var mergedCount: UInt8 = 0
    }

    private var slots: ContiguousArray<Slot> = []
    private var freeSlots: ContiguousArray<Int32> = []
    /// The deadline of each queued operation, in seconds since boot. It is `infinity` for slots without a queued
    /// operation. The deadlines are in an array of their own, because a small array can be searched quickly for expired
    /// operations.
    private var deadlines: ContiguousArray<Double> = []

    subscript(slot: Int32) -> Slot {
        // Do not use `_read`. With it, a debug build by Swift 6.3.1 read a field of the slot after freeing the yielded copy.
        get { self.slots[Int(slot)] }
        _modify { yield &self.slots[Int(slot)] }
    }

    var earliestDeadline: Double { self.deadlines.min() ?? .infinity }

    /// Whether the slot contains a queued operation. Returns false for a slot number that has never been used.
    func isQueued(_ slot: Int32) -> Bool {
        slot < self.deadlines.count && self.deadlines[Int(slot)] < .infinity
    }

    func expired(at now: Double) -> [Int32] {
        self.deadlines.indices.filter { self.deadlines[$0] <= now }.map { Int32($0) }
    }

    /// Returns the slots of all queued operations for which `condition` returns true.
    func queued(where condition: (Int32) -> Bool) -> [Int32] {
        (0..<Int32(self.slots.count)).filter { self.isQueued($0) && condition($0) }
    }

    mutating func insert(_ operation: QueuedOperation, at now: Double) -> Int32 {
        let slot = Slot(operation: operation, queuedAt: now)
        if let number = self.freeSlots.popLast() {
            self.slots[Int(number)] = slot
            self.deadlines[Int(number)] = operation.deadline
            return number
        }
        self.slots.append(slot)
        self.deadlines.append(operation.deadline)
        return Int32(self.slots.count - 1)
    }

    /// Marks an operation as no longer queued. Its slot is not reused until `release(_:)` is called.
    mutating func remove(_ slot: Int32) { self.deadlines[Int(slot)] = .infinity }

    mutating func release(_ slot: Int32) { self.freeSlots.append(slot) }
}

/// A doubly linked list of slots, oldest first. Any slot can be removed in constant time.
struct SlotList: Sendable {
    private(set) var first: Int32?
    private(set) var last: Int32?
    private(set) var count = 0

    mutating func append(_ slot: Int32, in slots: inout SlotStorage) {
        slots[slot].previous = self.last
        if let last { slots[last].next = slot } else { self.first = slot }
        self.last = slot
        self.count += 1
    }

    mutating func remove(_ slot: Int32, in slots: inout SlotStorage) {
        let (previous, next) = (slots[slot].previous, slots[slot].next)
        if let previous { slots[previous].next = next } else { self.first = next }
        if let next { slots[next].previous = previous } else { self.last = previous }
        self.count -= 1
    }
}
