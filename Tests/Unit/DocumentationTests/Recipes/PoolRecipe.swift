import DependencyEngine
import DependencyEngineTesting
import Testing

/// Provides a queue, and handles up to `size` of its items at once.
func pool(size: Setting<Int>, handle: @escaping @Sendable (String) async -> Void) -> Manifold {
    .scoped(.outbox) { provide in
        let (items, queue) = AsyncStream.makeStream(of: String.self)
        async let _: Void = {
            await provide(queue)
            queue.finish()
        }()
        await withTaskGroup(of: Void.self) { group in
            var running = 0
            for await item in items {
                while running >= max(size.current, 1), await group.next() != nil { running -= 1 }
                running += 1
                group.addTask { await handle(item) }
            }
        }
    }
}

@Test("a pool loses nothing when it shrinks or stops", .timeLimit(.minutes(1)))
func shrinkingPool() async throws {
    let (clock, done) = (ManualClock(), Watched.make(0))
    try await withEngine(clock: clock) { engine in
        let graph = try await ReloadableGraph(4, in: engine) { size in
            [
                pool(size: size) { _ in
                    try? await clock.sleep(for: .seconds(1))
                    done.setter.update { $0 += 1 }
                }
            ]
        }
        let queue = try await engine.value(of: .outbox)
        for number in 1...8 { queue.yield("\(number)") }
        try await clock.sleepers(atLeast: 4)
        #expect(try await graph.reload(1).restarted.isEmpty)
        engine.shutdown()
        for count in 4...7 {
            clock.advance(by: .seconds(1))
            try await clock.sleepers(atLeast: 1)
            #expect(done.watched.current == count && clock.sleepers == 1)
        }
        clock.advance(by: .seconds(1))
    }
    #expect(done.watched.current == 8)
}
