import NIOCore

/// A kind of operation that this program sends.
enum LoadOperation: Int, Sendable, Hashable, CaseIterable {
    case claim, extend, wait
    /// A claim in the namespace of the controllers' own leases. During an overload, the cluster prefers such claims to
    /// others.
    case critical
    /// Calls that open a connection and keep it open. They are not measured.
    case login, ping

    var isMeasured: Bool { self != .login && self != .ping }

    var name: String {
        switch self {
        case .claim: "claim"
        case .extend: "extend"
        case .wait: "wait"
        case .critical: "critical"
        case .login: "login"
        case .ping: "ping"
        }
    }
}

/// A call to a controller, with one or more operations.
struct Call: Sendable {
    var operation: LoadOperation
    /// Identifies what the operation belongs to. In `OpenWorkload`, this is the index of a lease. Everywhere else, it
    /// is the index of a connection. If the call has several operations, this is the index for the first operation.
    var owner: Int32
    /// If the call has several operations, the lease index of each one; see `owner`. For a single operation, the array
    /// is empty, which avoids a memory allocation.
    var owners: [Int32] = []
    /// When the call should have been sent. Latency is measured from this time, so it includes delays in this program.
    var due: Instant
    var sent: Instant
    /// When this program stops waiting for the response.
    var deadline: Instant

    var count: Int { max(self.owners.count, 1) }

    func owner(_ index: Int) -> Int32 { self.owners.isEmpty ? self.owner : self.owners[index] }

    /// Returns the latency of a call that is answered at `now`. Returns `nil` for a wait (a call that lasts until a
    /// lease is free), because its duration depends on the lease's holder.
    func latency(at now: Instant) -> TimeAmount? { self.operation == .wait ? nil : now - self.due }
}

/// The calls on one connection that have neither been answered nor timed out, by request id.
struct PendingCalls: Sendable {
    /// A connection with this many unanswered calls counts as full. The limit must be less than 1,024, because a
    /// controller stops reading from a connection when 1,024 of its calls are unanswered.
    static let limit = 900

    private var calls: [UInt32: Call] = [:]
    private var lastID: UInt32 = 0
    /// The number of waits (calls that last until a lease is free).
    private(set) var waits = 0
    /// The earliest time at which a call can time out. Call `removeTimedOut` at this time.
    private(set) var nextTimeout = Instant.distantFuture

    /// Whether the number of unanswered calls has reached `limit`.
    var isFull: Bool { self.calls.count >= Self.limit }

    /// Stores a call and returns its request id.
    mutating func insert(_ call: Call) -> UInt32 {
        // Skip zero, which is not a valid request id.
        self.lastID = max(self.lastID &+ 1, 1)
        self.calls[self.lastID] = call
        if call.operation == .wait { self.waits += 1 }
        self.nextTimeout = min(self.nextTimeout, call.deadline)
        return self.lastID
    }

    /// Removes an answered call. Returns `nil` for an unknown id, for example if the answer came after the time-out.
    mutating func remove(_ id: UInt32) -> Call? {
        guard let call = self.calls.removeValue(forKey: id) else { return nil }
        if call.operation == .wait { self.waits -= 1 }
        return call
    }

    /// Removes and returns the calls that have timed out, and updates `nextTimeout`.
    mutating func removeTimedOut(now: Instant) -> [Call] {
        var timedOut: [Call] = []
        self.nextTimeout = .distantFuture
        for (id, call) in self.calls {
            if call.deadline > now {
                self.nextTimeout = min(self.nextTimeout, call.deadline)
            } else if let call = self.remove(id) {
                timedOut.append(call)
            }
        }
        return timedOut
    }

    /// Removes and returns all calls, because the connection was closed.
    mutating func removeAll() -> [Call] {
        let all = Array(self.calls.values)
        self.calls = [:]
        self.waits = 0
        self.nextTimeout = .distantFuture
        return all
    }
}
