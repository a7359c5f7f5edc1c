import HoldfastHolding
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import HoldfastClient

@Suite(.timeLimit(.minutes(60))) struct StoreHoldingTests {
    private var world = StoreWorld(seed: 1)

    /// The whole seconds at which the tenures have begun.
    private var starts: [Int64] { self.world.starts.map(\.at.components.seconds) }

    @Test("under all faults, no work overlaps, no token falls, and somebody works when the faults have ended")
    func faults() async throws {
        try await eachSeed(count: 100) { seed in
            var world = StoreWorld(seed: seed, faultRate: [0.01, 0.1, 0.3][Int(seed % 3)])
            // A deletion is safe only if no unseen holder has a longer duration.
            let deletes = world.chance(0.5)
            world.hasSignsOfLife = seed % 2 == 0
            for _ in 1...40 {
                if world.living.count < 4 {
                    let seconds = deletes ? 10 : [2, 5, 30].randomElement(using: &world.random) ?? 2
                    world.add(seconds: seconds, waiting: world.chance(0.2) ? .seconds(3) : nil)
                }
                world.run(for: .seconds(world.chance(0.3) ? 0.02 : 15) * world.random.nextUnit())
                guard let index = world.living.randomElement(using: &world.random) else { continue }
                switch Int.random(in: 0..<8, using: &world.random) {
                case 0: world.kill(index)
                case 1, 2: world.release(index)
                case 3 where deletes: world.delete(leavingEmptyRecord: world.chance(0.3))
                case 4: world.touch()
                case 5: world.edit { $0.holder = nil }
                default: break
                }
            }
            world.faultRate = 0
            for index in world.living { world.release(index) }
            let last = world.add(seconds: 10)
            world.run(for: .seconds(150))
            #expect(world.working == [last], "seed \(seed)")
        }
    }

    @Test("no edit gives two holders among contenders that have seen the record")
    func edits() async throws {
        try await eachSeed(count: 50) { seed in
            var world = StoreWorld(seed: seed)
            for _ in 1...20 {
                while world.living.count < 3 {
                    world.add(seconds: [2, 5, 30].randomElement(using: &world.random) ?? 2)
                }
                world.run(for: .seconds(1) + .seconds(40) * world.random.nextUnit())
                switch Int.random(in: 0..<3, using: &world.random) {
                case 0: world.edit { $0.holder = nil }
                case 1: world.edit { $0.duration = .seconds(2) }
                default: world.restore()
                }
                world.run(for: .seconds(70))
                if let index = world.living.randomElement(using: &world.random) { world.release(index) }
            }
            #expect(world.starts.count > 5, "seed \(seed)")
        }
    }

    @Test("annotations do not keep a dead holder")
    mutating func annotations() {
        self.world.hasSignsOfLife = true
        let first = self.world.add()
        self.world.add()
        self.world.run(for: .seconds(21))
        self.world.kill(self.world.working.first ?? first)
        for _ in 1...10 {
            self.world.touch()
            self.world.run(for: .seconds(2))
        }
        #expect(self.starts == [15, 35])
    }

    @Test("a contender gets and keeps its lease whenever the store answers in time")
    func slowStore() async throws {
        try await eachSeed(count: 50) { seed in
            var world = StoreWorld(seed: seed)
            let seconds = [15, 30, 120, 300].randomElement(using: &world.random) ?? 15
            let terms = HoldingTerms(duration: .seconds(seconds))
            let window = safeTime(ofGranted: terms.duration) - terms.grace - terms.renewAfter
            let slowest = max(terms.duration / 10, min(window / 2, .seconds(10)) * 0.95)
            world.writeTime = terms.duration / 10
            let holder = world.add(seconds: seconds)
            world.run(for: terms.duration * 3)
            for _ in 1...20 {
                (world.readTime, world.writeTime) = (.zero, .zero)
                switch Int.random(in: 0..<4, using: &world.random) {
                case 0:
                    world.writeTime = slowest * world.random.nextUnit()
                    world.readTime = world.writeTime
                case 1: world.refusals = [.seconds(32), .seconds(16) * world.random.nextUnit()]
                case 2: world.refusals = [nil]
                default: world.touch()
                }
                world.run(for: terms.duration * (1 + world.random.nextUnit()))
            }
            #expect(world.lapses == 0 && world.working == [holder], "seed \(seed)")
        }
    }

    @Test("a release outlasts a dead connection and a long Retry-After", arguments: [nil, Duration.seconds(32)])
    mutating func releaseWithRetry(refusal: Duration?) {
        let first = self.world.add(seconds: 30)
        self.world.run(for: .seconds(31))
        self.world.add(seconds: 30)
        self.world.run(for: .seconds(4))
        self.world.refusals = [refusal]
        self.world.release(first)
        self.world.run(for: .seconds(60))
        #expect(self.starts == [30, 37])
    }

    @Test("a release during a slow extension takes one further request")
    mutating func slowRelease() {
        let first = self.world.add()
        self.world.run(for: .seconds(16))
        self.world.add()
        self.world.writeTime = .seconds(3)
        self.world.run(for: .seconds(4.5))
        self.world.release(first)
        self.world.run(for: .seconds(6))
        #expect(self.world.record?.isReleased == true)
    }

    @Test("a call that must not wait outlasts slow writes, but not endless ones", arguments: [5, 9_999])
    mutating func slowClaim(seconds: Int) {
        self.world.writeTime = .seconds(seconds)
        self.world.add(seconds: 60, waiting: .zero)
        self.world.run(for: .seconds(100))
        #expect((self.world.starts.count, self.world.giveUps.count) == (seconds == 5 ? (1, 0) : (0, 1)))
    }

    @Test("a caller waits longer for a release only if the store is slow, and while the lease lasts")
    mutating func waitForRelease() {
        let holder = self.world.add(seconds: 120)
        var seconds: [Int64] = []
        for writeTime in [0, 10, 9_999] {
            self.world.writeTime = .seconds(writeTime)
            self.world.run(for: .seconds(250))
            seconds.append(self.world.extraTimeForRelease(of: holder).components.seconds)
        }
        #expect(seconds == [0, 20, 0])
    }

    @Test("a missing record takes one duration, a released one no time, and a dead holder's its own duration")
    mutating func takeovers() {
        let first = self.world.add(seconds: 15)
        self.world.run(for: .seconds(1))
        let second = self.world.add(seconds: 30)
        self.world.run(for: .seconds(19.5))
        self.world.release(first)
        self.world.run(for: .seconds(1))
        self.world.add(seconds: 2)
        self.world.kill(second)
        self.world.run(for: .seconds(60))
        #expect(self.starts == [15, 20, 51])
    }

    @Test(
        "after a deletion, a contender waits for the longest duration that it has seen, and so does its successor",
        arguments: [false, true]
    )
    mutating func deletion(isInterrupted: Bool) {
        let first = self.world.add(seconds: 60)
        self.world.run(for: .seconds(61))
        let second = self.world.add(seconds: 2)
        self.world.run(for: .seconds(1))
        self.world.kill(first)
        self.world.delete()
        self.world.run(for: .seconds(1))
        if isInterrupted {
            self.world.release(second)
            self.world.add(seconds: 2)
        }
        self.world.run(for: .seconds(100))
        #expect(self.starts == [60, isInterrupted ? 123 : 122])
    }

    @Test("a later holder with a shorter duration does not shorten the wait after a deletion")
    func shorterSuccessor() {
        func record(of holder: String, token: UInt64, seconds: Int) -> LeaseRecord {
            LeaseRecord(
                holder: holder,
                instance: "\(holder)/1",
                token: token,
                duration: .seconds(seconds),
                value: nil,
                version: token == 0 ? nil : "\(token)"
            )
        }
        let own = record(of: "a", token: 0, seconds: 5)
        let terms = HoldingTerms(duration: own.duration)
        var holding = StoreHolding(own: own, processPrefix: "a/", terms: terms, waiting: nil, seed: 1, now: .zero)
        let events: [StoreHolding.Event] = [
            .timer,
            .answered(request: 1, .read(record(of: "b", token: 1, seconds: 60))),
            .observed(record(of: "c", token: 2, seconds: 5)),
            .observed(nil),
        ]
        var claimed: [Duration] = []
        for event in events {
            for case .write(_, let record) in holding.handle(event, now: .zero, unixTime: 100) {
                claimed.append(record.duration)
            }
        }
        #expect(claimed == [.seconds(60)])
    }

    @Test("a call that must not wait gives up only after a change, and outlasts a probation and a dead holder")
    mutating func noWait() {
        let first = self.world.add(waiting: .zero)
        self.world.run(for: .seconds(16))
        let second = self.world.add(waiting: .zero)
        self.world.run(for: .seconds(5))
        self.world.kill(first)
        self.world.add(waiting: .zero)
        self.world.run(for: .seconds(20))
        #expect(self.world.giveUps.mapValues(\.components.seconds) == [second: 20])
        #expect(self.starts == [15, 36])
    }

    @Test("a release after the time to wait does not grant the lease", arguments: [0, 2, 4])
    mutating func lateRelease(seconds: Int) {
        let first = self.world.add(seconds: 30)
        self.world.run(for: .seconds(31))
        let second = self.world.add(seconds: 30, waiting: .seconds(seconds))
        self.world.run(for: .seconds(3))
        self.world.release(first)
        self.world.run(for: .seconds(5))
        #expect(seconds < 3 ? self.world.giveUps[second] != nil && self.starts == [30] : self.starts == [30, 34])
    }

    @Test("a call that must not wait gives up after five seconds without a store")
    mutating func outage() {
        self.world.faultRate = 1
        self.world.add(waiting: .zero)
        self.world.run(for: .seconds(60))
        #expect(self.world.giveUps.values.map { Int($0.inSeconds.rounded()) } == [5])
    }

    @Test("a process that has released the lease leaves it to others for two seconds")
    mutating func courtesy() {
        let first = self.world.add(process: 7)
        self.world.run(for: .seconds(20))
        self.world.release(first)
        self.world.run(for: .seconds(0.1))
        self.world.add(process: 7)
        self.world.run(for: .seconds(5))
        #expect(self.starts == [15, 22])
    }

    @Test("only the holder sends requests while nothing happens")
    mutating func idle() {
        for _ in 1...3 { self.world.add() }
        self.world.run(for: .seconds(21))
        let before = self.world.requestCount
        self.world.run(for: .seconds(100))
        #expect(self.world.requestCount - before == 20)
    }

    @Test("a token exceeds one that is ahead of the clock, also if an earlier claim arrives after a deletion")
    func lateClaim() throws {
        let own = LeaseRecord(holder: "a", instance: "a/1", token: 0, duration: .seconds(15), value: nil, version: nil)
        let terms = HoldingTerms(duration: own.duration)
        var holding = StoreHolding(own: own, processPrefix: "a/", terms: terms, waiting: nil, seed: 1, now: .zero)
        func written(after event: StoreHolding.Event, at second: Int) -> LeaseRecord? {
            for case .write(_, let record) in holding.handle(event, now: .seconds(second), unixTime: 100) {
                return record
            }
            return nil
        }
        _ = written(after: .timer, at: 0)
        var late = try #require(written(after: .answered(request: 1, .read(nil)), at: 0))
        late.version = "2"
        _ = written(after: .timer, at: 5)
        _ = written(after: .timer, at: 6)
        let other = LeaseRecord(
            holder: "b",
            instance: "b/1",
            token: 900,
            duration: .seconds(15),
            value: nil,
            version: "1"
        )
        _ = written(after: .answered(request: 3, .read(other)), at: 6)
        let before = holding
        #expect(written(after: .observed(late), at: 7)?.token == 901)
        holding = before
        #expect(written(after: .observed(other.released), at: 30)?.token == 901)
    }

    @Test("a claim whose answer was lost needs a probation if it may have expired", arguments: [10, 16])
    func expiredClaim(second: Int) {
        let own = LeaseRecord(holder: "a", instance: "a/1", token: 0, duration: .seconds(15), value: nil, version: nil)
        let released = LeaseRecord(
            holder: nil,
            instance: "b/1",
            token: 1,
            duration: .seconds(1),
            value: nil,
            version: "1"
        )
        let terms = HoldingTerms(duration: own.duration)
        var holding = StoreHolding(own: own, processPrefix: "a/", terms: terms, waiting: nil, seed: 1, now: .zero)
        var claim: LeaseRecord?
        for event in [.timer, .answered(request: 1, .read(released))] as [StoreHolding.Event] {
            for case .write(_, let record) in holding.handle(event, now: .zero, unixTime: 100) { claim = record }
        }
        claim?.version = "2"
        _ = holding.handle(.answered(request: 2, .failed("lost", retryAfter: nil)), now: .zero, unixTime: 100)
        let events: [StoreHolding.Event] = [
            .timer, .answered(request: 3, .read(claim)), .answered(request: 4, .written(version: "3")),
        ]
        let actions = events.flatMap { holding.handle($0, now: .seconds(second), unixTime: 100) }
        #expect(actions.contains { if case .hold = $0 { true } else { false } } == (second < 15))
    }

    @Test("watches that end after their first event are repeated more and more slowly")
    mutating func shortWatches() {
        self.world.add(seconds: 30)
        self.world.run(for: .seconds(31))
        self.world.endsWatches = true
        self.world.add(seconds: 30)
        let before = self.world.requestCount
        self.world.run(for: .seconds(60))
        #expect(self.world.requestCount - before < 200)
    }
}
