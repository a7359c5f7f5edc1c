import DependencyEngine
import DependencyEngineTesting
import Logging
import Testing

@Suite(.timeLimit(.minutes(1))) struct EngineLogTests {
    private func logger(_ journal: Journal, _ blocked: Blocker? = nil) -> Logger {
        Logger(label: "test", factory: { _ in JournalLog(journal: journal, blocked: blocked) })
    }

    @Test("starts, failures and stops are logged with metadata, and planned stops are not errors")
    func log() async throws {
        let journal = Journal()
        let log = Journal()
        let manifold = Manifold("x") {
            Recording(name: "x", journal: journal) { context in
                context.logger.info("mine")
                if context.generation == 1 { throw Broken() }
            }
        }
        .restart(.exact())
        try await withManualEngine([manifold], logger: self.logger(log)) { _, clock in
            await log.wait(
                for: "warning x failed: broken (next attempt in 1000 ms) "
                    + "{attempt=2 error=broken event=backing-off generation=1 manifold=x retry-in-ms=1000}"
            )
            clock.advance(by: .seconds(1))
            await log.wait(for: "info mine {attempt=2 generation=2 manifold=x}")
        }
        #expect(
            log.lines.contains {
                $0.hasPrefix("info x stopped: the engine shuts down {attempt=2 event=stopped generation=2")
            }
        )
        #expect(log.lines.contains("info mine {attempt=1 generation=1 manifold=x}"))
        #expect(log.lines.last == "info the engine is stopped {event=engine}")
        #expect(!log.lines.contains { $0.hasPrefix("error") })
    }

    @Test("a misspelt input is logged as a warning with the most similar name")
    func misspelt() async throws {
        let log = Journal()
        let manifolds = [
            Manifold("database") { IdleWorker() },
            Manifold("web", needs: Resource<Void>("databse")) { _ in IdleWorker() },
        ]
        try await withManualEngine(manifolds, logger: .writing(to: log, level: .warning)) { engine, clock in
            try await engine.ready(["database"])
            clock.advance(by: .seconds(10))
            let problem = "needs databse, which is not installed; did you mean database?"
            await log.wait(
                for: "warning web \(problem) {attempt=1 event=warning generation=0 manifold=web reason=\(problem)}"
            )
        }
    }

    @Test("a log handler that blocks does not delay workers")
    func blockedHandler() async throws {
        let journal = Journal()
        let log = Journal()
        let blocker = Blocker()
        var logger = self.logger(log, blocker)
        logger.logLevel = .info
        let failing = Manifold("x") {
            Recording(name: "x", journal: journal) { context in
                if context.generation == 1 { throw Broken() }
            }
        }
        .restart(.exact())
        try await withManualEngine(recordingChain(journal) + [failing], logger: logger) { engine, clock in
            try await until(engine) { $0["x"]?.state == .backingOff && $0["c"]?.state == .ready }
            try await engine.bounce("a")
            await journal.wait(for: "run c", count: 2)
            clock.advance(by: .seconds(1))
            await journal.wait(for: "run x", count: 2)
            blocker.open()
        }
        #expect(log.lines.contains { $0.hasPrefix("warning x failed: broken") })
    }

    @Test("an engine ends even if its log handler blocks forever")
    func stuckHandler() async throws {
        let log = Journal()
        let blocker = Blocker()
        let clock = ManualClock()
        let engine = Engine(logger: self.logger(log, blocker), clock: clock)
        let run = Task { try await engine.run() }
        // Wait until the engine runs. If it were shut down earlier, it would log nothing, and the log handler would
        // never block.
        try await until(engine) { $0.state == .running }
        engine.shutdown()
        // The engine waits at most 5 seconds for its log handler. The test cannot see when that wait begins, so it
        // keeps advancing the clock.
        let advancing = Task {
            while !Task.isCancelled {
                clock.advance(by: .seconds(5))
                await Task.yield()
            }
        }
        try await run.value
        advancing.cancel()
        #expect(log.lines.isEmpty)
        blocker.open()
    }

    @Test("observers receive all events in order, and the stream ends with the engine")
    func observe() async throws {
        let engine = Engine(clock: ManualClock())
        try await engine.install([recordingChain(Journal())[0]])
        let events = engine.observe()
        let run = Task { try await engine.run() }
        try await engine.ready(["a"])
        engine.shutdown()
        try await run.value
        var seen: [String] = []
        for await event in events {
            seen.append(
                event.kind == .engine ? event.engineState.rawValue : "\(event.kind.rawValue) \(event.manifold ?? "")"
            )
        }
        #expect(
            seen == ["running", "starting a", "ready a", "stopping", "stopping a", "stopped a", "stopped"]
        )
        for await _ in engine.observe() { Issue.record("an ended engine has no events") }
    }
}
