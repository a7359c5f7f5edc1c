import HoldfastUtilities
import NIOCore
import Testing

@testable import leaseclaimer

@Suite("The open loop")
struct OpenLoopTests {
    private let start = Instant(nanoseconds: 1_000_000_000_000)

    private func arrivals(_ text: String, seed: UInt64 = 1) throws -> [Double] {
        var arrivals = Arrivals(try #require(RateSchedule(text)), start: self.start, seed: seed)
        var times: [Double] = []
        while let next = arrivals.next, times.count < 1_000_000 {
            times.append((next - self.start).inSeconds)
            arrivals.removeFirst()
        }
        return times
    }

    @Test("arrivals follow the schedule")
    func phases() throws {
        let times = try self.arrivals("1s:10,2s:100,1s:0,1s:5")
        #expect(times.filter { $0 >= 1 && $0 < 3 }.count >= 150)
        #expect(times.filter { $0 > 3.001 && $0 < 4 }.isEmpty)
        #expect(times == times.sorted())
    }

    @Test("random arrivals have the mean rate and an exponential distribution", arguments: [1, 2, 3] as [UInt64])
    func poisson(seed: UInt64) throws {
        let times = try self.arrivals("10s:1000,10s:4000", seed: seed)
        let (first, second) = (times.filter { $0 < 10 }.count, times.filter { $0 >= 10 }.count)
        #expect(abs(first - 10_000) < 500, "seed \(seed)")
        #expect(abs(second - 40_000) < 1_000, "seed \(seed)")
        let gaps = zip(times.dropFirst(), times).map { $0 - $1 }.prefix(9_000)
        let mean = gaps.reduce(0, +) / Double(gaps.count)
        let variance = gaps.map { ($0 - mean) * ($0 - mean) }.reduce(0, +) / Double(gaps.count)
        // Check that the distribution is exponential: its standard deviation must be equal to its mean.
        #expect(abs(variance.squareRoot() / mean - 1) < 0.1, "seed \(seed)")
    }

    @Test("operations are drawn in the proportions of the mix")
    func mix() throws {
        let mix = try #require(OperationMix("claim=70,extend=29,critical=1"))
        var random = SeededGenerator(seed: 9)
        var counts: [LoadOperation: Int] = [:]
        for _ in 0..<100_000 { counts[mix.draw(using: &random), default: 0] += 1 }
        #expect(abs((counts[.claim] ?? 0) - 70_000) < 1_000)
        #expect(abs((counts[.critical] ?? 0) - 1_000) < 200)
        #expect(mix.text == "claim=70,extend=29,critical=1")
        for wrong in ["", "claim", "claim=-1", "claim=0", "claim=1,claim=1", "claim=nan", "other=1"] {
            #expect(OperationMix(wrong) == nil, "\(wrong)")
        }
    }

    @Test(
        "an invalid schedule is rejected",
        arguments: ["", "10s", "10s:", ":5", "0s:5", "10s:-1", "10s:nan", "10s:0", "10s:5,", "10s:1e12"]
    )
    func noSchedule(text: String) { #expect(RateSchedule(text) == nil) }

    @Test("held leases are extended in turn, not twice at the same time, and expire")
    func held() {
        var held = HeldLeases(count: 4)
        #expect(held.next(2) == [])
        for index in 0..<4 { held.granted(Int32(index), token: 5, safeUntil: self.start + .seconds(10)) }
        #expect(held.next(3) == [0, 1, 2])
        #expect(held.next(3) == [3])
        held.granted(1, token: 5, safeUntil: self.start + .seconds(20))
        held.notExtended(2)
        #expect(held.next(9) == [1, 2])
        held.lose(3)
        #expect(held.held == 3)
        #expect(held.expire(now: self.start + .seconds(11)) == 2)
        #expect(held.held == 1)
        #expect(held.lost == 3)
        held.granted(1, token: 4, safeUntil: self.start + .seconds(30))
        #expect(held.tokensOutOfOrder == 1)
    }

    @Test("a lost lease stays lost after a late grant, and is not extended again")
    func lostForGood() {
        var held = HeldLeases(count: 2)
        for index in 0..<2 {
            let isAccepted = held.granted(Int32(index), token: 5, safeUntil: self.start + .seconds(10))
            #expect(isAccepted)
        }
        #expect(held.next(1) == [0])
        #expect(held.expire(now: self.start + .seconds(10)) == 2)
        let isAccepted = held.granted(0, token: 5, safeUntil: self.start + .seconds(20))
        #expect(!isAccepted)
        #expect(held.held == 0)
        #expect(held.next(2) == [])
    }

    @Test("a single lease that is not being extended is always next")
    func turns() {
        var held = HeldLeases(count: 1_000)
        for index in 0..<1_000 { held.granted(Int32(index), token: 1, safeUntil: self.start + .seconds(10)) }
        #expect(held.next(999).count == 999)
        for _ in 0..<5_000 {
            let taken = held.next(2)
            #expect(taken == [999])
            held.notExtended(999)
        }
        held.notExtended(5)
        #expect(held.next(9) == [999, 5])
    }
}
