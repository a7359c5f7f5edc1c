import DependencyEngine
import DependencyEngineTesting
import HoldfastUtilities
import Testing

@Suite(.timeLimit(.minutes(1))) struct TestKitTests {
    @Test("a manual clock wakes tasks exactly at their deadlines")
    func advance() async throws {
        let clock = ManualClock()
        let journal = Journal()
        let start = clock.now
        let sleeps = [3, 1, 2].map { seconds in
            Task {
                try await clock.sleep(until: start.advanced(by: .seconds(seconds)))
                journal.append("\(seconds)")
            }
        }
        try await clock.sleepers(atLeast: 3)
        #expect(clock.sleepers == 3)
        for seconds in 1...3 {
            clock.advance(by: .seconds(1))
            await journal.wait(for: "\(seconds)")
            #expect(clock.sleepers == 3 - seconds)
        }
        for sleep in sleeps { try await sleep.value }
        #expect(journal.lines == ["1", "2", "3"])
        #expect(clock.now.offset == .seconds(3))
        try await clock.sleep(until: clock.now)
    }

    @Test("a sleep with a manual clock ends when the task is cancelled")
    func cancelledSleep() async throws {
        let clock = ManualClock()
        let asleep = Task { try await clock.sleep(for: .seconds(1)) }
        try await clock.sleepers(atLeast: 1)
        asleep.cancel()
        await #expect(throws: CancellationError.self) { try await asleep.value }
        let gate = Gate()
        let early = Task {
            await gate.pass()
            try await clock.sleep(for: .seconds(1))
        }
        early.cancel()
        gate.open()
        await #expect(throws: CancellationError.self) { try await early.value }
        #expect(clock.sleepers == 0)
    }

    @Test("waiting for sleepers ends when there are enough, or when the task is cancelled")
    func barrier() async throws {
        let clock = ManualClock()
        try await clock.sleepers(atLeast: 0)
        let waiting = Task { try await clock.sleepers(atLeast: 1) }
        waiting.cancel()
        await #expect(throws: CancellationError.self) { try await waiting.value }
        await #expect(throws: TestTimeout.self) { try await clock.sleepers(atLeast: 1, within: .zero) }
    }

    @Test("withEngine shuts the engine down and returns the result or the error of the closure")
    func withEngineEnds() async throws {
        let journal = Journal()
        await #expect(throws: Broken.self) {
            try await withManualEngine(recordingChain(journal)) { engine, _ in
                try await engine.ready(["c"])
                await journal.wait(for: "run c")
                throw Broken()
            }
        }
        #expect(journal.ends.suffix(3) == ["end c", "end b", "end a"])
        let state = try await withManualEngine(recordingChain(Journal())) { engine, _ in
            try await engine.ready(["c"])
            return await engine.report().state
        }
        #expect(state == .running)
    }

    @Test("withEngine throws the error of the closure even if a worker ignores its cancellation")
    func ignoredCancellation() async throws {
        let isReleased = Locked(false)
        let stubborn = Manifold(.a) {
            ClosureWorker { _ in while !isReleased.withLock({ $0 }) { await Task.yield() } }
        } provides: { _ in
            "a"
        }
        await #expect(throws: Broken.self) {
            try await withManualEngine([stubborn]) { engine, _ in
                try await engine.ready(["a"])
                throw Broken()
            }
        }
        isReleased.withLock { $0 = true }
    }

    @Test("an unexpected failure ends the waits of a test, and fails it", arguments: [false, true])
    func unexpectedFailure(waitsForEver: Bool) async {
        let error = await #expect(throws: EngineError.self) {
            try await withEngine([Manifold("a") { ClosureWorker { _ in throw Broken() } }]) { engine in
                try await until(engine) { !waitsForEver && $0["a"]?.failureCount == 1 }
            }
        }
        #expect(error?.description.hasPrefix("manifold a shut down the engine: broken") == true)
    }

    @Test("waiting for a report ends with the engine")
    func untilEnded() async throws {
        let engine = Engine(clock: ManualClock())
        let waiting = Task { try await until(engine) { _ in false } }
        let run = Task { try await engine.run() }
        engine.shutdown()
        try await run.value
        await #expect(throws: EngineError.self) { try await waiting.value }
    }

    @Test("a graph that cannot start fails each kind of wait with the text of why")
    func cannotStart() async throws {
        let failing = Manifold.computed(.a) { () -> String in throw Broken() }
        let server = Manifold.computed(.b, needs: .a.deferred) { try await $0.value(within: .seconds(20)) }
        try await withEngine([failing, server], clock: ManualClock(), failing: ["a"], waitLimit: .zero) { engine in
            while try await !engine.why("b").text.contains("broken\n└─ affects b\n") { try Task.checkCancellation() }
            let expected = "last error: broken\n└─ affects b\nb: starting: waits for a"
            let error = await #expect(throws: TestTimeout.self) { try await engine.ready(["b"]) }
            #expect(error?.description.hasSuffix(expected) == true)
            let timeout = await #expect(throws: TestTimeout.self) {
                try await until(engine) { _ in false }
            }
            #expect(timeout?.description.hasSuffix(expected) == true)
        }
    }

    @Test("withEngine throws the fatal error that has ended a wait")
    func fatalError() async {
        let failing = Manifold.computed(.a) { () -> String in throw Verdict.fatal(Broken()) }
        let error = await #expect(throws: EngineError.self) {
            try await withManualEngine([failing]) { engine, _ in try await engine.ready(["a"]) }
        }
        #expect(error?.description == "manifold a shut down the engine: broken")
    }
}
