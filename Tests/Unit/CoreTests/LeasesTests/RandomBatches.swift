@testable import HoldfastLeases

/// Creates random batches with few keys and few holders. They contain repeated, late and invalid operations.
struct RandomBatches {
    var random: Seeded
    let keys: [LeaseKey]
    private var clock: UInt64 = 0
    private var lastID: UInt64 = 0
    private var sent: [LeaseOperation] = []
    /// Whether some operations are repeated.
    var duplicates = true
    /// Whether to create misbehaving operations: repeats with a different time limit (`notAfter`) or command than the
    /// original, and new operations whose time limit is too far ahead.
    var changesRepeats = true
    /// Whether some batches grant extensions for longer than requested, as during an overload.
    var lengthensDurations = false
    /// The high 64 bits of most operation ids in the current batch.
    private var highID: UInt64 = 0

    init(seed: UInt64, keys: Int) {
        self.random = Seeded(seed)
        let namespaces = ["n0", "n1", "n0", "n1", LeaseNamespace.singularController]
        self.keys = (0..<keys).map { number in
            // Also use some long names, because Swift stores strings of more than 15 bytes in a different way.
            key(
                number % 4 == 0 ? "lease-of-a-rather-long-name-\(number)" : "lease-\(number)",
                model: "m\(number % 3)",
                namespace: namespaces[number % 5]
            )
        }
    }

    mutating func next() -> LeaseBatch {
        switch Int.random(in: 0..<100, using: &self.random) {
        case 0..<30: break
        case 30..<85: self.clock += UInt64.random(in: 1...400, using: &self.random)
        case 85..<97: self.clock += UInt64.random(in: 400...4_000, using: &self.random)
        case 97..<98: self.clock += UInt64.random(in: 4_000...200_000, using: &self.random)
        default: break
        }
        let back = self.random.chance(5) ? UInt64.random(in: 0...5_000, using: &self.random) : 0
        let most = self.random.chance(5) ? 100 : 6
        self.highID = self.random.next()
        let operations = (0..<Int.random(in: 0...most, using: &self.random)).map { _ in self.operation() }
        var batch = LeaseBatch(clock: at(self.clock - min(back, self.clock)), operations: operations)
        if self.lengthensDurations, self.random.chance(30) {
            batch.durationPercent = Int.random(in: 100...300, using: &self.random)
        }
        return batch
    }

    private mutating func operation() -> LeaseOperation {
        if self.duplicates, !self.sent.isEmpty, self.random.chance(25) {
            let recent = max(0, self.sent.count - 40)
            let position = Int.random(in: recent..<self.sent.count, using: &self.random)
            if self.changesRepeats, self.random.chance(10) {
                self.sent[position].notAfter = at(self.clock + UInt64.random(in: 0...20_000, using: &self.random))
            }
            var again = self.sent[position]
            if self.changesRepeats, self.random.chance(2) { again.command = self.command() }
            return again
        }
        self.lastID += 1
        var notAfter = self.clock + UInt64.random(in: 0...8_000, using: &self.random)
        if self.random.chance(5) { notAfter -= min(notAfter, 5_000) }
        if self.changesRepeats, self.random.chance(1) { notAfter += 200_000 }
        let operation = LeaseOperation(
            id: OperationID(high: self.random.chance(70) ? self.highID : self.random.next(), low: self.lastID),
            notAfter: at(notAfter),
            command: self.command(),
            // Give some operations a fencing token that could be the lease's current one. The lease state issues about
            // one token for every five operations, so estimate the token from the number of operations.
            token: self.random.chance(10) ? FencingToken(self.lastID / 5 + 1) : nil
        )
        self.sent.append(operation)
        return operation
    }

    private mutating func command() -> LeaseCommand {
        let key = self.random.pick(self.keys)
        let holders: [Holder] = ["x", Holder("x", instance: "1"), "y", "a-holder-of-a-rather-long-name/0"]
        let holder = self.random.pick(holders)
        let milliseconds =
            self.random.chance(3) ? 1_999 : UInt64.random(in: 2_000...9_000, using: &self.random)
        switch Int.random(in: 0..<100, using: &self.random) {
        case 0..<40: return .claim(key, holder: holder, milliseconds: milliseconds)
        case 40..<70: return .extend(key, holder: holder, milliseconds: milliseconds)
        case 70..<80: return .revoke(key, holder: holder, force: self.random.chance(10))
        case 80..<84: return .revoke(key, holder: nil, force: self.random.chance(30))
        case 84..<90: return .pin(key, entity: self.random.pick(["p", "q"]))
        default: return .unpin(key, entity: self.random.chance(20) ? nil : self.random.pick(["p", "q"]))
        }
    }
}
