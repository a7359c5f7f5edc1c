/// Stores the properties of the queued operations. Each operation is in a slot with a number. The queues contain
/// only these numbers, so they need no memory allocation for each operation.
struct SlotStorage: Sendable {
    struct Slot: Sendable {
        var operation: QueuedOperation
        /// When the operation was queued, in seconds since boot.
        var queuedAt: Double
        /// The priority class in whose queue the operation waits; see `Assessment.rank`.
        var rank: OperationClass
    }

    private var slots: ContiguousArray<Slot> = []
    private var freeSlots: ContiguousArray<Int> = []
    /// The deadline of each queued operation, in seconds since boot. It is `infinity` for slots without a queued
    /// operation. The deadlines are in an array of their own, because a small array can be searched quickly for expired
    /// operations.
    private var deadlines: ContiguousArray<Double> = []

    subscript(slot: Int) -> Slot {
        // Do not use `_read`. With it, a debug build by Swift 6.3.1 read a field of the slot after freeing the yielded
        // copy.
        get { self.slots[slot] }
        _modify { yield &self.slots[slot] }
    }

    var earliestDeadline: Double { self.deadlines.min() ?? .infinity }

    /// Whether the slot contains a queued operation. Returns false for a slot number that has never been used.
    func isQueued(_ slot: Int) -> Bool {
        slot < self.deadlines.count && self.deadlines[slot] < .infinity
    }

    func expired(at now: Double) -> [Int] {
        self.deadlines.indices.filter { self.deadlines[$0] <= now }
    }

    /// Returns the slots of all queued operations for which `condition` returns true.
    func queued(where condition: (Int) -> Bool) -> [Int] {
        self.slots.indices.filter { self.isQueued($0) && condition($0) }
    }

    mutating func insert(_ operation: QueuedOperation, rank: OperationClass, at now: Double) -> Int {
        let slot = Slot(operation: operation, queuedAt: now, rank: rank)
        if let number = self.freeSlots.popLast() {
            self.slots[number] = slot
            self.deadlines[number] = operation.deadline
            return number
        }
        self.slots.append(slot)
        self.deadlines.append(operation.deadline)
        return self.slots.count - 1
    }

    /// Marks an operation as no longer queued. Its slot is not reused until `release(_:)` is called.
    mutating func remove(_ slot: Int) { self.deadlines[slot] = .infinity }

    mutating func release(_ slot: Int) { self.freeSlots.append(slot) }
}
