import DependencyEngine
import DependencyEngineTesting
import Logging
import Testing

@Suite struct UntilStoppedTests {
    @Test("untilStopped cancels its closure when the worker must stop, without an error")
    func stopped() async throws {
        let (signal, stop) = StopSignal.standalone()
        let journal = Journal()
        let clock = ManualClock()
        let worker = Task {
            try await WorkerContext.standalone(stop: signal).untilStopped {
                journal.append("works")
                try await clock.sleep(for: .seconds(1))
            }
        }
        await journal.wait(for: "works")
        stop()
        try await worker.value
    }

    @Test("untilStopped returns or throws when its closure does")
    func ended() async throws {
        let context = WorkerContext.standalone()
        try await context.untilStopped {}
        await #expect(throws: Broken.self) { try await context.untilStopped { throw Broken() } }
    }

    @Test("untilDraining returns the result of its closure, or nil when the worker must drain")
    func draining() async throws {
        let (signal, _) = StopSignal.standalone()
        let drain = signal.drain
        let context = WorkerContext.standalone(stop: signal)
        #expect(try await context.untilDraining { 7 } == 7)
        await #expect(throws: Broken.self) { try await context.untilDraining { throw Broken() } }
        let result = try await context.untilDraining {
            drain()
            try await Task.sleep(for: .seconds(3_600))
            return 8
        }
        #expect(result == nil)
        // Once the worker must stop, `untilDraining` returns nil even if its closure could return a value immediately.
        // A worker that calls it in a loop would otherwise never end.
        #expect(try await context.untilDraining { 9 } == nil)
    }

    @Test("an error that follows the engine's cancellation is a clean stop, also in a job and in a start function")
    func wrappedCancellation() async throws {
        let journal = Journal()
        let call: @Sendable () async throws -> Void = {
            journal.append("calls")
            do { try await ManualClock().sleep(for: .seconds(1)) } catch { throw Broken() }
        }
        let manifolds = [
            Manifold("worker") { ClosureWorker { try await $0.untilStopped(call) } },
            .job("job") { try await call() }, .computed(Resource<Void>("start")) { try await call() },
        ]
        let log = Journal()
        try await withManualEngine(manifolds, logger: .writing(to: log, level: .warning)) { _, _ in
            await journal.wait(for: "calls", count: 3)
        }
        #expect(log.lines == [])
    }

    @Test("a job that ignores its cancellation and returns does not count as done")
    func cancelledJob() async throws {
        let journal = Journal()
        let job = Manifold.job("job", needs: .a) { _ in
            journal.append("works")
            try? await ManualClock().sleep(for: .seconds(1))
        }
        try await withManualEngine([.constant(.a, "a"), job]) { engine, _ in
            await journal.wait(for: "works")
            try await engine.bounce(.a)
            await journal.wait(for: "works", count: 2)
            #expect(await engine.report()["job"]?.state != .ready)
        }
    }
}
