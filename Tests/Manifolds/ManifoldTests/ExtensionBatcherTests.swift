import Testing
import Utilities

@testable import LeaseManagerManifold

@Suite struct ExtensionBatcherTests {
    private typealias Batcher = ExtensionBatcher<Int>

    private func time(_ milliseconds: Int) -> Uptime { .zero + .seconds(100) + .milliseconds(milliseconds) }

    /// Returns a batcher that had this many calls in the period from 0 to 100 ms.
    private func batcher(after calls: Int) -> Batcher {
        var batcher = Batcher()
        for call in 0..<calls { #expect(batcher.add(call, now: self.time(0)).ready == [call]) }
        return batcher
    }

    @Test(
        "calls wait only directly after a period with many calls",
        arguments: [(63, 100, false), (64, 100, true), (64, 200, false)]
    )
    func waitsUnderLoad(calls: Int, next: Int, waits: Bool) {
        var batcher = self.batcher(after: calls)
        let (ready, timer) = batcher.add(0, now: self.time(next))
        #expect(ready == (waits ? [] : [0]) && timer == (waits ? self.time(next + 100) : nil))
    }

    @Test("a burst of calls starts at once, and the rest at the end of the period")
    func burst() {
        var batcher = self.batcher(after: 64)
        let started = (0..<130).map { batcher.add($0, now: self.time(100 + $0 / 6)).ready }.filter { !$0.isEmpty }
        #expect(started == [Array(0..<128)])
        #expect(batcher.add(130, now: self.time(160)).ready.isEmpty)
        #expect(batcher.takeWaiting(now: self.time(200)) == [128, 129, 130])
        #expect(batcher.add(0, now: self.time(200)).ready.isEmpty)
    }

    @Test("a combined call counts as the calls that it contains")
    func combinedCalls() {
        var batcher = self.batcher(after: 49)
        _ = batcher.add(0, countingAs: 15, now: self.time(0))
        let started = (0..<10).map { batcher.add($0, countingAs: 15, now: self.time(100)).ready }
        #expect(started.filter { !$0.isEmpty } == [Array(0..<9)])
    }

    @Test("calls that arrive slowly wait even if they are many, until a burst follows")
    func steadyLoad() {
        var batcher = self.batcher(after: 64)
        for call in 0..<255 { #expect(batcher.add(call, now: self.time(100 + min(call / 2, 70))).ready.isEmpty) }
        #expect(batcher.add(255, now: self.time(170)).ready == Array(0..<256))
    }

    @Test("calls continue to wait if a client sends them every 50 ms, as the client library does")
    func clientBatches() {
        var batcher = self.batcher(after: 64)
        for call in 0..<80 { _ = batcher.add(call, now: self.time(call < 40 ? 100 : 150)) }
        #expect(batcher.takeWaiting(now: self.time(201)).count == 80)
        #expect(batcher.add(0, now: self.time(202)).ready.isEmpty)
    }

    @Test("calls no longer wait if clients have stopped sending while they waited")
    func closedLoop() {
        var batcher = self.batcher(after: 64)
        for call in 0..<40 { _ = batcher.add(call, now: self.time(100)) }
        #expect(batcher.takeWaiting(now: self.time(200)).count == 40)
        #expect(batcher.add(0, now: self.time(200)).ready == [0])
    }
}
