import DependencyEngineTesting
import HoldfastUtilities
import Logging
import Testing

@testable import DependencyEngine

/// Tests the thread on which all engines run.
@Suite(.timeLimit(.minutes(1))) struct EngineThreadTests {
    @Test("calls run in the order in which they were added")
    func order() async {
        let journal = Journal()
        for number in 1...100 { EngineThread.shared.call { journal.append("\(number)") } }
        await journal.wait(for: "100")
        #expect(journal.lines == (1...100).map { "\($0)" })
    }

    @Test("delayed calls run in the order of their times, and cancelled ones do not run")
    func delayed() async {
        let journal = Journal()
        // Add the delayed calls on the thread itself, so that none of them can run before all are added.
        EngineThread.shared.call {
            let thread = EngineThread.shared
            var timers: [TimerID] = []
            for seconds in [-1, -3, -2] {
                timers.append(thread.call(after: .seconds(seconds)) { journal.append("cancelled") })
                _ = thread.call(after: .seconds(seconds)) { journal.append("\(seconds)") }
            }
            for _ in 1...1_000 { timers.append(thread.call(after: .seconds(3600)) { journal.append("cancelled") }) }
            for timer in timers { thread.cancel(timer) }
            _ = thread.call(after: .milliseconds(1)) { journal.append("later") }
        }
        await journal.wait(for: "later")
        #expect(journal.lines == ["-3", "-2", "-1", "later"])
    }

    @Test("an engine ends if its shutdown is requested while `run` begins")
    func earlyShutdown() async throws {
        for _ in 1...200 {
            let engine = Engine(clock: ManualClock())
            // Run this task on the worker threads, in parallel with the engine's thread. The engine can then process
            // the shutdown between any two steps of `run`.
            let run = Task(executorPreference: WorkerThreads.shared) { try await engine.run() }
            try await engine.runner.settled()
            engine.shutdown()
            try await run.value
        }
    }
}

/// Tests the engine's clock with real time. The other tests use it with a `ManualClock`.
@Suite(.timeLimit(.minutes(1))) struct EngineClockTests {
    private let clock = EngineClock(ContinuousClock())

    @Test("a sleep ends when its time has come")
    func sleep() async throws {
        let end = self.clock.now.advanced(by: .milliseconds(10))
        try await self.clock.sleep(until: end)
        #expect(self.clock.now >= end)
        try await self.clock.sleep(until: end)
    }

    @Test("a sleep ends with an error when its task is cancelled")
    func cancelled() async {
        let clock = self.clock
        for round in 1...200 {
            let sleeping = Task { try await clock.sleep(for: .seconds(3600)) }
            if round.isMultiple(of: 2) { await Task.yield() }
            sleeping.cancel()
            await #expect(throws: CancellationError.self) { try await sleeping.value }
        }
    }
}

/// Tests workers that block the threads on which workers run.
@Suite(.timeLimit(.minutes(1))) struct WorkerThreadsTests {
    /// Creates manifolds whose workers write "blocked" to `journal`, and then block their threads until the test opens
    /// `condition`.
    private func blocking(_ count: Int, _ journal: Journal, _ condition: Condition) -> [Manifold] {
        (1...count).map { number in
            Manifold("blocking \(number)") {
                ClosureWorker { context in
                    journal.append("blocked")
                    condition.wait()
                    await context.stop.wait()
                }
            }
        }
    }

    @Test("workers that block more threads than there are cores delay no reports, no other workers and no shutdown")
    func blocked() async throws {
        let condition = Condition()
        defer { condition.open() }
        let journal = Journal()
        let count = 2 * coreCount + 1
        let clock = ManualClock()
        let logger = Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() })
        let engine = Engine(logger: logger, clock: clock)
        try await engine.install(self.blocking(count, journal, condition).map { $0.stopping(cancelled: .zero) })
        let run = Task { try await engine.run() }
        await journal.wait(for: "blocked", count: count)
        #expect(await engine.report().manifolds.count == count)
        try await engine.install(recordingChain(journal))
        await journal.wait(for: "run c")
        engine.shutdown()
        try await until(engine) { $0["a"]?.state == .waiting }
        clock.advance(by: .seconds(20))
        await #expect(throws: EngineError.self) { try await run.value }
        #expect(await engine.report().manifolds.count { $0.abandoned == 1 } == count)
    }

    @Test("a worker that uses a thread for 5 s without a pause causes one warning with its name")
    func warning() async throws {
        let condition = Condition()
        let journal = Journal()
        let log = Journal()
        let logger = Logger.writing(to: log, level: .warning)
        try await withManualEngine(self.blocking(1, journal, condition), logger: logger) { _, _ in
            let problem = "has used a thread for some seconds without a pause; see \"Code that blocks\""
            await log.wait(
                for:
                    "warning blocking 1 \(problem) {attempt=1 event=warning generation=1 manifold=blocking 1 reason=\(problem)}"
            )
            condition.open()
        }
        #expect(log.lines.count == 1)
    }

    @Test("computing jobs get a thread for each core, and blocked or endless ones get more")
    func share() {
        var share = ThreadShare<Int>(cores: 2)
        #expect((1...9).compactMap { share.admit($0) } == [1, 2])
        #expect((1...50).compactMap { _ in share.adjust(isComputing: true) } == [])
        #expect(share.adjust(isComputing: false) == 3)
        #expect(share.end() == 4)
        #expect(share.adjust(isComputing: true) == nil)
        #expect(share.end() == nil, "the limit has shrunk again")
        #expect((0...ThreadShare<Int>.patience).compactMap { _ in share.adjust(isComputing: true) } == [5])
        #expect(share.end() == 6 && share.adjust(isComputing: false) == 7, "calls that block only briefly count too")
        #expect(ThreadStatus.current.isComputing)
    }

    @Test("all blocking tasks of one worker get a thread")
    func blockingTasks() async throws {
        let (condition, journal, count) = (Condition(), Journal(), coreCount + 70)
        let job = Manifold.job("job") {
            await withDiscardingTaskGroup { group in
                for _ in 0..<count {
                    group.addTask {
                        journal.append("blocked")
                        condition.wait()
                    }
                }
            }
        }
        try await withManualEngine([job]) { _, _ in
            await journal.wait(for: "blocked", count: count)
            condition.open()
        }
    }

    @Test("a worker whose tasks compute without a pause delays no other worker, and can be stopped")
    func computingTasks() async throws {
        let journal = Journal()
        let job = Manifold.job("job") {
            await withDiscardingTaskGroup { group in
                for _ in 0..<coreCount + 4 {
                    group.addTask {
                        journal.append("computes")
                        while !Task.isCancelled {}
                    }
                }
            }
        }
        try await withManualEngine([job]) { engine, _ in
            await journal.wait(for: "computes", count: coreCount)
            try await engine.install(recordingChain(journal))
            await journal.wait(for: "run c")
        }
    }

    @Test("the number of cores follows the affinity and the smallest quota")
    func cores() {
        func count(_ files: [String: String]) -> Int { usableCores(online: 64) { files[$0] ?? "" } }
        #expect(count([:]) == 64)
        #expect(count(["/proc/self/status": "Name:\ta\nCpus_allowed:\t01,0000000f\nCpus_allowed_list:\t0-3,32\n"]) == 5)
        #expect(
            count([
                "/proc/self/cgroup": "0::/a/b\n", "/sys/fs/cgroup/a/b/cpu.max": "max 100000\n",
                "/sys/fs/cgroup/a/cpu.max": "250000 100000\n",
            ]) == 3
        )
        #expect(
            count([
                "/sys/fs/cgroup/cpu/cpu.cfs_quota_us": "50000\n", "/sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000\n",
            ]) == 1
        )
    }

    @Test("a probe does not wait behind the backlog of its worker")
    func probeBeforeBacklog() async throws {
        let (hasBacklog, wasProbed) = (Gate(), Box())
        let busy = Manifold("busy") {
            ClosureWorker { context in
                await withDiscardingTaskGroup { group in
                    for _ in 0..<10_000 { group.addTask { while wasProbed.value == 0, !context.stop.isRequested {} } }
                    hasBacklog.open()
                }
                await context.stop.wait()
            }
        } ready: { _ in
            await hasBacklog.pass()
            wasProbed.value = 1
        }
        try await withEngine([busy]) { try await $0.ready(["busy"]) }
    }
}
