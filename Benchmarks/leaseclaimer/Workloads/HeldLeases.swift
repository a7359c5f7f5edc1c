import NIOCore

/// The leases that an `OpenWorkload` holds, and the order in which it extends them.
struct HeldLeases: Sendable {
    struct Lease: Sendable, Hashable {
        var safeUntil = Instant(nanoseconds: 0)
        var token: UInt64 = 0
        var isHeld = false
        var isExtending = false
        /// Whether the lease has expired or gone to another holder during this run. The flag stays set even if a late
        /// answer grants the lease again.
        var isLost = false
    }

    private(set) var leases: [Lease]
    private(set) var held = 0
    private(set) var lost = 0
    private(set) var tokensOutOfOrder = 0
    /// The leases that wait for their next extension, in a ring buffer. A lease that is being extended is not in it.
    /// The buffer contains each lease at most once, so it never overflows.
    private var queue: [Int32]
    private var first = 0
    private var count = 0

    init(count: Int) {
        self.leases = Array(repeating: Lease(), count: count)
        self.queue = Array(repeating: 0, count: count)
    }

    /// Returns the next leases to extend, at most `limit`, and removes them from the queue.
    mutating func next(_ limit: Int) -> [Int32] {
        var next: [Int32] = []
        next.reserveCapacity(min(limit, self.count))
        while next.count < limit, self.count > 0 {
            let index = self.queue[self.first]
            self.first = (self.first + 1) % self.queue.count
            self.count -= 1
            // Skip leases that were lost while they were in the queue.
            guard self.leases[Int(index)].isHeld else { continue }
            self.leases[Int(index)].isExtending = true
            next.append(index)
        }
        return next
    }

    private mutating func enqueue(_ index: Int32) {
        self.queue[(self.first + self.count) % self.queue.count] = index
        self.count += 1
    }

    /// Records that a claim or an extension was granted. If the lease was already lost, it stays lost, and the result
    /// is false.
    @discardableResult
    mutating func granted(_ index: Int32, token: UInt64, safeUntil: Instant) -> Bool {
        var lease = self.leases[Int(index)]
        defer { self.leases[Int(index)] = lease }
        if token < lease.token { self.tokensOutOfOrder += 1 }
        lease.token = max(token, lease.token)
        let mustEnqueue = lease.isExtending || !lease.isHeld
        lease.isExtending = false
        guard !lease.isLost else { return false }
        lease.safeUntil = max(safeUntil, lease.safeUntil)
        if !lease.isHeld { self.held += 1 }
        lease.isHeld = true
        if mustEnqueue { self.enqueue(index) }
        return true
    }

    /// Records that an extension was not granted. If the lease is still held, it returns to the end of the queue.
    mutating func notExtended(_ index: Int32) {
        guard self.leases[Int(index)].isExtending else { return }
        self.leases[Int(index)].isExtending = false
        if self.leases[Int(index)].isHeld { self.enqueue(index) }
    }

    /// Records that the lease was lost. Returns false if it was not held.
    @discardableResult
    mutating func lose(_ index: Int32) -> Bool {
        guard self.leases[Int(index)].isHeld else { return false }
        self.leases[Int(index)].isHeld = false
        self.leases[Int(index)].isLost = true
        self.held -= 1
        self.lost += 1
        return true
    }

    /// Records the loss of all leases that were not extended in time. Returns their number.
    mutating func expire(now: Instant) -> Int {
        let before = self.lost
        for index in self.leases.indices where self.leases[index].safeUntil <= now { self.lose(Int32(index)) }
        return self.lost - before
    }
}
