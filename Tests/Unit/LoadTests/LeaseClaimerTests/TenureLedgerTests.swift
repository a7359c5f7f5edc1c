import HoldfastTestSupport
import HoldfastUtilities
import NIOCore
import Testing

@testable import leaseclaimer

@Suite("The recorded holders of a lease")
struct TenureLedgerTests {
    private let start = Instant(nanoseconds: 1_000_000_000_000)

    private func at(_ milliseconds: Int) -> Instant { self.start + .milliseconds(Int64(milliseconds)) }

    private func hold(
        _ ledger: inout TenureLedger,
        _ contender: Int,
        token: UInt64,
        from: Int,
        until: Int,
        lease: Int = 0
    ) {
        ledger.hold(lease: lease, contender: contender, token: token, now: self.at(from), until: self.at(until))
    }

    @Test("successive holders with growing tokens cause no violation")
    func inTurn() {
        var ledger = TenureLedger()
        self.hold(&ledger, 1, token: 5, from: 0, until: 100)
        self.hold(&ledger, 1, token: 5, from: 50, until: 150)
        self.hold(&ledger, 2, token: 6, from: 150, until: 250)
        #expect(ledger.overlaps == 0)
        #expect(ledger.tokenViolations == 0)
    }

    @Test("a contender can hold the lease again after another one")
    func again() {
        var ledger = TenureLedger()
        self.hold(&ledger, 1, token: 5, from: 0, until: 100)
        self.hold(&ledger, 2, token: 6, from: 120, until: 200)
        self.hold(&ledger, 1, token: 7, from: 300, until: 400)
        #expect(ledger.overlaps == 0)
        #expect(ledger.tokenViolations == 0)
    }

    @Test("overlapping tenures of two contenders are counted once")
    func overlap() {
        var ledger = TenureLedger()
        self.hold(&ledger, 1, token: 5, from: 0, until: 100)
        self.hold(&ledger, 2, token: 6, from: 99, until: 200)
        self.hold(&ledger, 2, token: 6, from: 150, until: 300)
        #expect(ledger.overlaps == 1)
    }

    @Test("an extension that is recorded after the next holder's grant still counts as an overlap")
    func overlapByExtension() {
        var ledger = TenureLedger()
        self.hold(&ledger, 1, token: 5, from: 0, until: 100)
        self.hold(&ledger, 2, token: 6, from: 110, until: 200)
        self.hold(&ledger, 1, token: 5, from: 90, until: 190)
        #expect(ledger.overlaps == 1)
    }

    @Test("holders of different leases do not overlap")
    func otherLease() {
        var ledger = TenureLedger()
        self.hold(&ledger, 1, token: 5, from: 0, until: 100)
        self.hold(&ledger, 2, token: 5, from: 0, until: 100, lease: 1)
        #expect(ledger.overlaps == 0)
        #expect(ledger.tokenViolations == 0)
    }

    @Test("a contender that released or lost its lease no longer holds it")
    func gaveUp() {
        var ledger = TenureLedger()
        self.hold(&ledger, 1, token: 5, from: 0, until: 100)
        ledger.end(lease: 0, contender: 1, now: self.at(40))
        self.hold(&ledger, 2, token: 6, from: 50, until: 150)
        #expect(ledger.overlaps == 0)
    }

    @Test("a new holder's token must be larger than the last one", arguments: [5 as UInt64, 4])
    func tokenOfNewHolder(token: UInt64) {
        var ledger = TenureLedger()
        self.hold(&ledger, 1, token: 5, from: 0, until: 100)
        self.hold(&ledger, 2, token: token, from: 200, until: 300)
        #expect(ledger.tokenViolations == 1)
        #expect(ledger.overlaps == 0)
    }

    @Test("a holder's own token can stay the same or grow, but not shrink")
    func tokenOfSameHolder() {
        var ledger = TenureLedger()
        self.hold(&ledger, 1, token: 5, from: 0, until: 100)
        self.hold(&ledger, 1, token: 5, from: 50, until: 150)
        self.hold(&ledger, 1, token: 7, from: 200, until: 300)
        #expect(ledger.tokenViolations == 0)
        self.hold(&ledger, 1, token: 6, from: 400, until: 500)
        #expect(ledger.tokenViolations == 1)
    }

    @Test("in random histories, overlaps are found exactly if the tenures of two holders intersect")
    func random() {
        let seed = firstSeed
        var random = SeededGenerator(seed: seed)
        for _ in 0..<500 {
            var ledger = TenureLedger()
            var intervals: [(contender: Int, from: Int, until: Int)] = []
            var now = 0
            for token in 1...6 as ClosedRange<UInt64> {
                now += Int.random(in: 1...60, using: &random)
                let until = now + Int.random(in: 1...60, using: &random)
                let contender = Int(token)
                self.hold(&ledger, contender, token: token, from: now, until: until)
                intervals.append((contender, now, until))
            }
            let meets = intervals.contains { one in
                intervals.contains { $0.contender > one.contender && $0.from < one.until && one.from < $0.until }
            }
            #expect((ledger.overlaps > 0) == meets, "seed \(seed)")
        }
    }
}
