import Testing

@testable import Leases

@Suite struct PauseTests {
    private var state = LeaseState()
    private var nextID: UInt64 = 0

    init() { self.state.results.limit = 1 << 18 }

    private mutating func store(_ count: Int, notAfter: UInt64) {
        for _ in 0..<count {
            let id = OperationID(high: 1, low: self.nextID)
            self.state.results.insert(
                .init(id: id, outcome: StoredOutcome(.notHeld), fingerprint: 0, notAfter: notAfter)
            )
            self.nextID += 1
        }
    }

    private func pause(after batch: (count: Int, notAfter: UInt64)..., covers: Int = 0) -> Duration? {
        let command = LeaseCommand.pin(LeaseKey(namespace: "n", model: "m", name: "a"), entity: "e")
        return self.state.pause(
            after: batch.map { count, notAfter in
                let id = OperationID(high: 2, low: 0)
                var operation = LeaseOperation(id: id, notAfter: GlobalTime(milliseconds: notAfter), command: command)
                operation.covers = Array(repeating: id, count: covers)
                return ArraySlice(repeating: operation, count: count)
            }
        )
    }

    @Test("under a sustained high load, the pauses keep space for extensions, and most of the space is used")
    mutating func sustainedLoad() throws {
        var now: UInt64 = 0
        while now < 25_000 {
            _ = try self.state.apply(entry: LeaseBatch(clock: GlobalTime(milliseconds: now), operations: []).encoded())
            try #require(self.state.results.hasCapacity(for: .extend, count: 500))
            let pause = self.pause(after: (500, now)) ?? .milliseconds(10)
            self.store(500, notAfter: now)
            now += UInt64(pause / .milliseconds(1))
        }
        #expect(self.state.storedResultCount > self.state.results.limit / 5 * 4)
    }

    @Test("pauses begin when over half of the space is in use, and depend on the number and notAfter of the operations")
    mutating func durations() throws {
        self.store(1 << 17, notAfter: 120_000)
        #expect(self.pause(after: (4_096, .max)) == nil)
        self.store(1, notAfter: 120_000)
        #expect(self.pause(after: (4_096, .max)) == .milliseconds(100))
        #expect(self.pause(after: (500, .max)) == .milliseconds(50))
        #expect(self.pause(after: (9, .max)) == nil)
        #expect(self.pause(after: (100, .max), covers: 4) == .milliseconds(50))
        #expect(self.pause() == nil)
        // About 110,000 results fit, and the new ones expire after about 10 s. One late `notAfter` changes little.
        let pause = try #require(self.pause(after: (499, 0), (1, .max)))
        #expect((.milliseconds(45) ... .milliseconds(47)).contains(pause))
    }

    @Test("results that expire soon shorten the pause")
    mutating func expiringResults() throws {
        self.store(135_000, notAfter: 0)
        // Without the space of the expired results, the pause would reach its limit of 0.1 ms for each operation.
        #expect(try #require(self.pause(after: (500, 10_000))) < .milliseconds(48))
    }

    @Test("the pause is limited if the table is full and notAfter has passed")
    mutating func fullTable() throws {
        _ = try self.state.apply(entry: LeaseBatch(clock: GlobalTime(milliseconds: 60_000), operations: []).encoded())
        self.state.results.limit = 64
        self.store(64, notAfter: 60_000)
        #expect(self.pause(after: (10, 0)) == .milliseconds(1))
    }
}
