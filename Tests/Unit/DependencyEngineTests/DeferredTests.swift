import DependencyEngineTesting
import HoldfastUtilities
import Testing

@testable import DependencyEngine

@Suite(.timeLimit(.minutes(1))) struct DeferredTests {
    @Test("a deferred handle contains a value exactly while its provider is ready")
    func life() async throws {
        let journal = Journal()
        let handles = Journal()
        let watcher = Manifold("watcher", needs: .a.deferred) { a in
            ClosureWorker { context in
                let watching = Task {
                    for await value in a.changes() { handles.append(value ?? "empty") }
                }
                await context.stop.wait()
                watching.cancel()
            }
        }
        let provider = Manifold(.a) {
            Recording(name: "a", journal: journal)
        } provides: { _ in
            "full"
        }
        try await withManualEngine([watcher]) { engine, _ in
            await handles.wait(for: "empty")
            try await engine.install([provider])
            await handles.wait(for: "full")
            try await engine.park("a")
            await handles.wait(for: "empty", count: 2)
            try await engine.resume("a")
            await handles.wait(for: "full", count: 2)
            #expect(await engine.report()["watcher"]?.startCount == 1)
        }
        #expect(handles.lines.prefix(4) == ["empty", "full", "empty", "full"])
    }

    @Test("the first deferred handle of a provider that is already ready contains its value")
    func lateHandle() async throws {
        let values = Journal()
        try await withManualEngine([.constant(.a, "full")]) { engine, _ in
            try await engine.ready(["a"])
            try await engine.install([.job("reader", needs: .a.deferred) { values.append($0.current ?? "empty") }])
            try await engine.ready(["reader"])
        }
        #expect(values.lines == ["full"])
    }

    @Test("waiting for a deferred value returns the value")
    func waits() async throws {
        let clock = ManualClock()
        let (handle, set) = Deferred<Int>.standalone(clock: clock)
        let waiting = Task { try await handle.value(within: .seconds(5)) }
        set(7)
        #expect(try await waiting.value == 7)
        #expect(handle.current == 7)
        #expect(try await handle.value(within: .zero) == 7)
        set(nil)
        #expect(handle.current == nil)
    }

    @Test("waiting for a deferred value times out, and the error names the provider")
    func timesOut() async throws {
        let clock = ManualClock()
        let (handle, _) = Deferred<Int>.standalone(clock: clock)
        let journal = Journal()
        let waiting = Task {
            defer { journal.append("over") }
            return try await handle.value(within: .seconds(5))
        }
        // The task may not have begun to wait yet. So advance the clock repeatedly until the wait times out.
        while journal.count("over") == 0 && !Task.isCancelled {
            clock.advance(by: .seconds(5))
            await Task.yield()
        }
        let error = await #expect(throws: EngineError.self) { try await waiting.value }
        #expect(error?.description == "standalone is not ready: it was not available within 5.0 seconds")
    }

    @Test("waiting for a deferred value ends when the task is cancelled")
    func cancelled() async throws {
        let (handle, _) = Deferred<Int>.standalone(clock: ManualClock())
        let waiting = Task { try await handle.value(within: .seconds(5)) }
        waiting.cancel()
        await #expect(throws: CancellationError.self) { try await waiting.value }
    }

    @Test("a slow reader of changes receives only the latest one")
    func newestOnly() async throws {
        let (handle, set) = Deferred<Int>.standalone()
        let changes = handle.changes()
        for value in 1...100 { set(value) }
        var iterator = changes.makeAsyncIterator()
        #expect(await iterator.next() == .some(100))
    }

    @Test("a wait removes its waiter when it ends")
    func leavesNothing() async throws {
        let clock = ManualClock()
        let (handle, set) = Deferred<Int>.standalone(clock: clock)
        let filled = Task { try await handle.value(within: .seconds(5)) }
        let cancelled = Task { try await handle.value(within: .seconds(5)) }
        let late = Task { try await handle.value(within: .seconds(3)) }
        while handle.source.waiterCount < 3 && !Task.isCancelled { await Task.yield() }
        cancelled.cancel()
        await #expect(throws: CancellationError.self) { try await cancelled.value }
        clock.advance(by: .seconds(3))
        await #expect(
            throws: EngineError.notReady(manifold: "standalone", cause: "it was not available within 3.0 seconds")
        ) { try await late.value }
        set(1)
        #expect(try await filled.value == 1)
        #expect(handle.source.waiterCount == 0)
    }

    @Test("a waiter receives a value even if the provider stops immediately afterwards")
    func passing() async throws {
        let clock = ManualClock()
        let (handle, set) = Deferred<Int>.standalone(clock: clock)
        let waiting = Task { try await handle.value(within: .seconds(5)) }
        while handle.source.waiterCount == 0 && !Task.isCancelled { await Task.yield() }
        set(7)
        set(nil)
        #expect(try await waiting.value == 7)
    }

    @Test("several readers receive all changes independently")
    func readers() async throws {
        let (handle, set) = Deferred<Int>.standalone(1)
        let changes = handle.changes()
        var first = changes.makeAsyncIterator()
        var second = changes.makeAsyncIterator()
        #expect(await first.next() == .some(1))
        set(2)
        #expect(await first.next() == .some(2))
        #expect(await second.next() == .some(2))
        set(nil)
        #expect(await first.next() == .some(nil))
    }

    @Test("all readers end when they are cancelled during changes")
    func cancelledUnderLoad() async throws {
        let (handle, set) = Deferred<Int>.standalone(clock: ManualClock())
        let setting = Task.detached {
            for value in 0..<100_000 where !Task.isCancelled { set(value % 2 == 0 ? nil : value) }
        }
        for _ in 0..<100 {
            let reading = Task.detached { for await _ in handle.changes() {} }
            let waiting = Task.detached { _ = try? await handle.value(within: .seconds(5)) }
            await Task.yield()
            reading.cancel()
            waiting.cancel()
            await reading.value
            await waiting.value
        }
        setting.cancel()
        await setting.value
        #expect(handle.source.waiterCount == 0)
    }

    @Test("changes end with the engine, and waiting for a value then fails immediately")
    func engineEnds() async throws {
        let engine = Engine(clock: ManualClock())
        let handles = Locked<Deferred<String>?>(nil)
        let handed = Journal()
        try await engine.install([
            Manifold("watcher", needs: .a.deferred) { a in
                handles.withLock { $0 = a }
                handed.append("handed")
                return IdleWorker()
            }
        ])
        let run = Task { try await engine.run() }
        await handed.wait(for: "handed")
        let handle = try #require(handles.withLock { $0 })
        let reading = Task.detached { for await _ in handle.changes() {} }
        let waiting = Task.detached { try await handle.value(within: .seconds(5)) }
        engine.shutdown()
        try await run.value
        await reading.value
        await #expect(throws: EngineError.ended) { try await waiting.value }
        await #expect(throws: EngineError.ended) { try await handle.value(within: .seconds(5)) }
    }

    @Test("why explains a start that waits for a deferred input, and the input ends the delay after a time-out")
    func awaited() throws {
        var rig = try MachineRig([declare("database", policy: .never), declare("http", deferred: ["database"])])
        rig.failed("database")
        rig.send(.awaitsInput("database"), from: "http")
        let explanation = rig.machine.explain(rig.id("http"), now: rig.now)
        #expect(explanation.reason == "waits for database" && explanation.rootCauses.map(\.name) == ["database"])
        rig.failed("http")
        rig.send(.request(.resume, rig.id("database")))
        rig.started("database")
        #expect(rig.report["http"]?.reason?.hasPrefix("its start function runs") == true)
    }
}
