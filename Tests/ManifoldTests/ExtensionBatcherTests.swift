import Testing
import Utilities

@testable import LeaseManagerManifold

@Suite struct ExtensionBatcherTests {
    private typealias Batcher = ExtensionBatcher<Int>

    private func time(_ milliseconds: Int) -> Uptime { .zero + .seconds(100) + .milliseconds(milliseconds) }

    /// Returns a batcher that had this many calls in the period from 0 to 50 ms.
    private func batcher(after calls: Int) -> Batcher {
        var batcher = Batcher()
        for call in 0..<calls { #expect(batcher.add(call, now: self.time(0)).ready == [call]) }
        return batcher
    }

    @Test(
        "calls wait only directly after a period with many calls",
        arguments: [(31, 50, false), (32, 50, true), (32, 100, false)]
    )
    func waitsUnderLoad(calls: Int, next: Int, waits: Bool) {
        var batcher = self.batcher(after: calls)
        let (ready, timer) = batcher.add(0, now: self.time(next))
        #expect(ready == (waits ? [] : [0]) && timer == (waits ? self.time(next + 50) : nil))
    }

    @Test("a full batch starts at once, and the rest at the end of the period")
    func fullBatch() {
        var batcher = self.batcher(after: 32)
        let started = (0..<130).map { batcher.add($0, now: self.time(50 + $0 / 3)).ready }.filter { !$0.isEmpty }
        #expect(started == [Array(0..<128)])
        #expect(batcher.takeWaiting(now: self.time(100)) == [128, 129])
        #expect(batcher.add(0, now: self.time(100)).ready.isEmpty)
    }

    @Test("calls no longer wait if clients have stopped sending while they waited")
    func closedLoop() {
        var batcher = self.batcher(after: 32)
        for call in 0..<40 { _ = batcher.add(call, now: self.time(50)) }
        #expect(batcher.takeWaiting(now: self.time(100)).count == 40)
        #expect(batcher.add(0, now: self.time(100)).ready == [0])
    }
}
