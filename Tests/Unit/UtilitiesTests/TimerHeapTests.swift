import HoldfastUtilities
import Testing

@Suite struct TimerHeapTests {
    @Test(
        "timers fire in order, and those of the same time in the order in which they were set"
    )
    func order() {
        for seed in UInt64(0)..<50 {
            var random = SeededGenerator(seed: seed)
            var queue = TimerHeap<Int>()
            var expected: [(at: Duration, id: Int)] = []
            var now = Duration.zero
            for id in 0..<400 {
                // About 80 % of the timers have a delay of 5, 10 or 30 ms. The others have many different delays.
                let delay = Int.random(in: 0..<10, using: &random) < 8 ? [30, 10, 5][id % 3] : 1 + id % 97
                let at = now + .milliseconds(delay)
                _ = queue.insert(id, at: at)
                let place = expected.firstIndex { $0.at > at } ?? expected.endIndex
                expected.insert((at, id), at: place)
                now += .milliseconds(Int.random(in: 0...2, using: &random))
                if Int.random(in: 0..<40, using: &random) == 0 {
                    queue.cancelAll { $0.value % 5 == 0 }
                    expected.removeAll { $0.id % 5 == 0 }
                }
                #expect(queue.count == expected.count, "seed \(seed)")
                while let first = expected.first, first.at <= now {
                    expected.removeFirst()
                    #expect(queue.nextTime == first.at, "seed \(seed)")
                    #expect(queue.popDue(now: now) == first.id, "seed \(seed)")
                }
            }
            for rest in expected { #expect(queue.popDue(now: rest.at) == rest.id, "seed \(seed)") }
            #expect(queue.nextTime == nil)
        }
    }
}
