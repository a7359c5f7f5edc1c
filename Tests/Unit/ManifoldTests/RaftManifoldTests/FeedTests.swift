import Foundation
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import Testing

@testable import HoldfastManifolds

@Suite struct FeedTests {
    private static func entry(_ index: UInt64) -> LeaseEvents { LeaseEvents(index: index, events: [], gap: false) }

    @Test("a reader that keeps up gets every entry in order")
    func inTime() async {
        let buffer = EventBuffer(limit: 2)
        for index in 1...5 as ClosedRange<UInt64> {
            buffer.append(Self.entry(index))
            #expect(await buffer.next()?.index == index)
        }
    }

    @Test("a slow reader loses the oldest entries, and the next entry that it gets reports the gap")
    func slow() async {
        let buffer = EventBuffer(limit: 2)
        for index in 1...5 as ClosedRange<UInt64> { buffer.append(Self.entry(index)) }
        buffer.finish()
        let first = await buffer.next()
        #expect(first?.index == 4)
        #expect(first?.gap == true)
        let second = await buffer.next()
        #expect(second?.index == 5)
        #expect(second?.gap == false)
        #expect(await buffer.next() == nil)
    }

    @Test("a waiting reader gets nil when its task is cancelled")
    func cancelled() async {
        let buffer = EventBuffer(limit: 2)
        let task = Task { await buffer.next()?.index }
        task.cancel()
        #expect(await task.value == nil)
    }

    @Test("a watcher gets the current status first and later the newest, but not if only an index has changed")
    func status() async {
        var status = RaftStatus(
            id: 1,
            role: .follower,
            term: 1,
            commitIndex: 0,
            appliedIndex: 0,
            leader: nil,
            isServing: false
        )
        let feed = StatusFeed(status)
        var changes = feed.changes().makeAsyncIterator()
        #expect(await changes.next()?.term == 1)
        status.appliedIndex = 7
        feed.publish(status)
        #expect(feed.current.appliedIndex == 7)
        for term in 2...4 as ClosedRange<UInt64> {
            status.term = term
            feed.publish(status)
        }
        #expect(await changes.next()?.term == 4)
        feed.finish()
        #expect(await changes.next() == nil)
    }

    @Test("cancelling watchers while the status changes does not cause a deadlock")
    func cancelledWatchers() async {
        nonisolated(unsafe) var status = RaftStatus(
            id: 1,
            role: .follower,
            term: 1,
            commitIndex: 0,
            appliedIndex: 0,
            leader: nil,
            isServing: false
        )
        let feed = StatusFeed(status)
        // Publish from a separate thread, as Raft does. The pauses have varying lengths, so that the watchers are
        // cancelled at many different moments.
        let changer = Thread {
            while !Thread.current.isCancelled {
                status.term += 1
                feed.publish(status)
                let pause = ContinuousClock.now + .microseconds(status.term * 37 % 200)
                while ContinuousClock.now < pause { sched_yield() }
            }
        }
        changer.start()
        await withTaskGroup(of: Void.self) { loops in
            for _ in 0..<4 { loops.addTask { await Self.watchAndCancel(feed, times: 1_000) } }
        }
        changer.cancel()
    }

    /// Watches the status with three tasks, each of which ends at a different term. When the first one ends, cancels
    /// the others. Repeats this `times` times.
    private static func watchAndCancel(_ feed: StatusFeed, times: Int) async {
        for _ in 0..<times {
            await withTaskGroup(of: Void.self) { group in
                for watcher in 0..<3 as Range<UInt64> {
                    group.addTask { for await change in feed.changes() where change.term % 7 == watcher { return } }
                }
                await group.next()
                group.cancelAll()
            }
        }
    }

    @Test("events are handled directly only if the reader has handled all earlier ones")
    func direct() async {
        let handled = Locked<[UInt64]>([])
        let buffer = EventBuffer { entry in
            handled.withLock { $0.append(entry.index) }
            return entry.index > 0
        }
        buffer.append(Self.entry(1))
        #expect(await buffer.next()?.index == 1)
        #expect(handled.withLock { $0.isEmpty })
        let reader = Task { while let entry = await buffer.next(), entry.index > 0 {} }
        // The buffer calls the direct handler only while the reader of the stream is waiting. So keep appending until
        // the handler was called.
        while handled.withLock({ $0.isEmpty }) {
            buffer.append(Self.entry(2))
            await Task.yield()
        }
        buffer.append(Self.entry(0))
        await reader.value
        #expect(handled.withLock { $0 } == [2, 0])
    }
}
