import HoldfastLoadReport
import NIOCore
import Testing

@testable import leaseclaimer

@Suite("The statistics of a run")
struct StatisticsTests {
    private let start = Instant(nanoseconds: 1_000_000_000_000)

    private func at(_ milliseconds: Int64) -> Instant { self.start + .milliseconds(milliseconds) }

    private func granted(until: Int64, token: UInt64 = 1) -> Statistics.Event {
        .granted(token: token, safeUntil: self.at(until))
    }

    @Test("the longest gap can be before the first grant, between two grants, or after the last one")
    func gap() {
        var gap = GrantGap(from: self.start)
        gap.end(at: self.at(300))
        #expect(gap.longest == .milliseconds(300))
        gap.end(at: self.at(400))
        gap.end(at: self.at(900))
        #expect(gap.longest == .milliseconds(500))
        #expect(gap.endedAt == self.at(900))
        gap.end(at: self.at(850))
        gap.end(at: self.at(1_380))
        #expect(gap.longest == .milliseconds(500))
        gap.end(at: self.at(2_180))
        #expect(gap.longest == .milliseconds(800))
    }

    @Test("the number of held leases changes with grants and losses")
    func held() {
        var statistics = Statistics(startingAt: self.start)
        statistics.record(self.granted(until: 100), lease: 0, contender: 0, now: self.at(1))
        statistics.record(self.granted(until: 100), lease: 1, contender: 0, now: self.at(2))
        #expect(statistics.held == 2)
        statistics.record(.lost(reason: "x"), lease: 0, contender: 0, now: self.at(3))
        #expect(statistics.held == 1)
        #expect(statistics.lost == 1)
        #expect(statistics.claimsGranted == 2)
        #expect(statistics.failures == ["lost: x": 1])
    }

    @Test(
        "lost leases, second holders and reused tokens are problems"
    )
    func problems() {
        var statistics = Statistics(startingAt: self.start)
        statistics.record(self.granted(until: 100), lease: 0, contender: 0, now: self.at(1))
        #expect(statistics.problems == [])
        let problems: [(Statistics.Event, contender: Int, at: Int64)] = [
            (.lost(reason: "x"), 0, 2), (self.granted(until: 100, token: 2), 1, 2),
            (self.granted(until: 300), 1, 200),
        ]
        for (event, contender, time) in problems {
            var changed = statistics
            changed.record(event, lease: 0, contender: contender, now: self.at(time))
            #expect(changed.problems.count == 1, "\(event)")
        }
    }

    @Test("each answer of a bulk call is counted under its own outcome and reason")
    func series() {
        let (full, late) = (Answer(outcome: .refused, reason: "full"), Answer(outcome: .refused, reason: "late"))
        var counts = OperationCounts()
        counts.record(
            [full, full, late, Answer(outcome: .held), Answer(outcome: .held), full],
            latency: .milliseconds(1)
        )
        #expect(counts.summary.rejected == ["full": 3, "late": 1])
        #expect(counts.summary.denied == 2)
    }

    @Test("merging counts keeps the latencies of all rejections", arguments: [false, true])
    func addedLatencies(isNever: Bool) throws {
        var (counts, other) = (OperationCounts(), OperationCounts())
        counts.record([Answer(outcome: isNever ? .never : .refused)], latency: .milliseconds(30))
        other.record([Answer(outcome: .never), Answer(outcome: .refused)], latency: .milliseconds(1))
        counts.add(other)
        #expect(counts.latencyRows(.claim).map(\.count).sorted() == [1, 2])
        #expect(abs(try #require(counts.summary.rejectionP99) - 30) < 0.1)
    }

    @Test("latencies are recorded for each outcome, with three significant digits")
    func latencies() throws {
        var counts = OperationCounts()
        for milliseconds in 1...100 as ClosedRange<Int64> {
            counts.record([Answer(outcome: .applied)], latency: .milliseconds(milliseconds))
        }
        counts.record([Answer(outcome: .refused, reason: "full")], latency: .microseconds(700))
        var other = OperationCounts()
        other.record(CallFailure(reason: "connection lost"), count: 3, latency: .hours(24))
        counts.add(other)

        let summary = counts.summary
        #expect(abs(try #require(summary.p50) - 50) < 0.1)
        #expect(abs(try #require(summary.rejectionP99) - 0.7) < 0.001)
        #expect(summary.rejected == ["full": 1])
        #expect(summary.unknown == 3)
        #expect(counts.answered == 101)
        let rows = counts.latencyRows(.claim)
        #expect(rows.map(\.outcome) == ["failed", "granted", "refused"])
        #expect(rows.map(\.count) == [3, 100, 1])
        #expect(abs(rows[1].p99 - 99) < 0.1)
        #expect(abs(rows[1].max - 100) < 0.1)
    }
}
