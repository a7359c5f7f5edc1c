import DependencyEngine
import HoldfastUtilities
import Testing

@Suite(.timeLimit(.minutes(1))) struct WatchedTests {
    @Test("a watched value provides its current value and all changes")
    func changes() async throws {
        let (watched, setter) = Watched.make(1)
        var reader = watched.changes().makeAsyncIterator()
        #expect(await reader.next() == 1)
        setter.set(2)
        setter.set(3)
        #expect(watched.current == 3)
        #expect(await reader.next() == 3)
        setter.update { $0 += 1 }
        #expect(await reader.next() == 4)
        let waiting = Task {
            var count = 0
            for await _ in watched.changes() { count += 1 }
            return count
        }
        waiting.cancel()
        #expect(await waiting.value <= 1)
    }

    @Test("concurrent updates of a watched value are not lost")
    func updates() async {
        let (watched, setter) = Watched.make(0)
        let tasks = (0..<8).map { _ in Task.detached { for _ in 0..<100 { setter.update { $0 += 1 } } } }
        for task in tasks { await task.value }
        #expect(watched.current == 800)
    }

    @Test("the deinitializer of a watched value can set another one")
    func reentrant() {
        final class Last: Sendable {
            let whenGone: @Sendable () -> Void
            init(_ whenGone: @escaping @Sendable () -> Void = {}) { self.whenGone = whenGone }
            deinit { self.whenGone() }
        }
        let setters = Locked<[Watched<Last>.Setter]>([])
        let (watched, setter) = Watched.make(Last())
        setters.withLock { $0 = [setter] }
        setter.set(Last { setters.withLock { $0 }.first?.set(Last()) })
        setter.set(Last())
        setter.update { $0 = Last { setters.withLock { $0 }.first?.set(Last()) } }
        setter.update { $0 = Last() }
        _ = watched.current
        setters.withLock { $0 = [] }
    }
}
