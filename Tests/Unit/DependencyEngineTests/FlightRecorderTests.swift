import DependencyEngineTesting
import Logging
import Testing

@testable import DependencyEngine

@Suite(.timeLimit(.minutes(1))) struct FlightRecorderTests {
    /// Logs five debug lines and one trace line, and is ready afterwards.
    private let talkative = Manifold("x") {
        ClosureWorker { context in
            for number in 1...5 { context.logger.debug("line \(number)", metadata: ["n": "\(number)"]) }
            Logger.current.trace("and a trace")
            context.ready()
            await context.stop.wait()
        }
    }
    .restart(.exact()).readiness(.signalled)

    @Test("the last lines below the log level are written before the failure of their worker, with their time")
    func thrown() async throws {
        let log = Journal()
        let logger = Logger.writing(to: log, level: .info)
        try await withManualEngine([self.talkative], logger: logger) { engine, clock in
            try await engine.ready(["x"])
            clock.advance(by: .seconds(2))
            try await engine.fail("x", Broken())
            await log.wait(
                for: "warning x failed: broken (next attempt in 1000 ms) "
                    + "{attempt=2 error=broken event=backing-off generation=1 manifold=x retry-in-ms=1000}"
            )
        }
        let labels = "attempt=1 before-failure-ms=2000 generation=1 manifold=x"
        let start = try #require(log.lines.firstIndex { $0.hasPrefix("debug") })
        #expect(
            Array(log.lines[start...].dropFirst(3).prefix(3)) == [
                "debug line 4 {\(labels) n=4 recorded-at-ms=0}",
                "debug line 5 {\(labels) n=5 recorded-at-ms=0}",
                "warning x failed: broken (next attempt in 1000 ms) "
                    + "{attempt=2 error=broken event=backing-off generation=1 manifold=x retry-in-ms=1000}",
            ]
        )
    }

    @Test("by default, only debug lines are recorded, and they are written only for a new error")
    func repeated() async throws {
        let log = Journal()
        try await withManualEngine([self.talkative], logger: .writing(to: log, level: .info)) { engine, clock in
            for failures in 1...3 {
                try await until(engine) { $0["x"]?.generation == failures && $0["x"]?.state == .ready }
                try await engine.fail("x", Broken())
                try await until(engine) { $0["x"]?.state == .backingOff }
                clock.advance(by: .seconds(60))
            }
        }
        #expect(log.lines.count { $0.hasPrefix("warning x failed: broken") } == 3)
        let recorded = log.lines.filter { $0.hasPrefix("debug") || $0.hasPrefix("trace") }
        #expect(recorded.map { String($0.prefix(12)) } == (1...5).map { "debug line \($0)" })
    }

    @Test("recorded lines are written if an error parks the manifold, but not if it is parked on request")
    func parked() async throws {
        let log = Journal()
        let manifolds = ["quiet", "x"].map { name in
            Manifold(name) {
                ClosureWorker { context in
                    context.logger.debug("of \(name)")
                    await context.stop.wait()
                }
            }
            .classifying { _ in .park("the error is permanent") }
        }
        try await withManualEngine(manifolds, logger: .writing(to: log, level: .info)) { engine, _ in
            try await engine.ready(["quiet", "x"])
            for name in ["quiet", "x"] { await Self.untilRecorded(engine, name, lines: 1) }
            try await engine.park("quiet")
            try await engine.fail("x", Broken())
            try await until(engine) { $0["x"]?.state == .parked && $0["quiet"]?.state == .parked }
        }
        let lines = log.lines.map { $0.split(separator: " {")[0] }
        #expect(lines.filter { $0.hasPrefix("debug") } == ["debug of x"])
        let index = try #require(lines.firstIndex(of: "debug of x"))
        #expect(lines[index + 1] == "error x parked: the error is permanent: broken")
    }

    @Test("recorded lines are written if a start fails, but not after a planned stop or in a stack")
    func plannedStop() async throws {
        for (isStack, recorded) in [(false, ["debug opening"]), (true, [])] {
            let log = Journal()
            let manifolds = [
                Manifold("quiet") {
                    ClosureWorker { context in
                        context.logger.debug("quiet")
                        await context.stop.wait()
                        context.logger.debug("closing")
                    }
                },
                Manifold("x") { () async throws -> ClosureWorker in
                    Logger.current.debug("opening")
                    throw Broken()
                },
            ]
            var configuration = EngineConfiguration(seed: 1)
            configuration.recordsRecentLines = !isStack
            let logger = Logger.writing(to: log, level: .info)
            try await withManualEngine(manifolds, configuration: configuration, logger: logger) { engine, _ in
                try await until(engine) { $0["x"]?.state == .backingOff }
                try await engine.bounce("quiet")
                try await until(engine) { $0["quiet"]?.generation == 2 }
            }
            #expect(
                log.lines.filter { $0.hasPrefix("debug") }.map { $0.split(separator: " {")[0] }
                    == recorded.map { $0[...] }
            )
        }
    }

    @Test("recorded lines are written if a start or the readiness takes too long")
    func tooSlow() async throws {
        let log = Journal()
        let waiting = Journal()
        let manifolds = [
            Manifold("start") { () async throws -> ClosureWorker in
                Logger.current.debug("start waits")
                waiting.append("start")
                await StopSignal.standalone().signal.wait()
                throw Broken()
            }
            .starting(within: .seconds(5)),
            Manifold("ready") {
                Logger.current.debug("ready waits")
                return Recording(name: "ready", journal: waiting)
            }
            .readiness(.signalled(within: .seconds(5))),
        ]
        let logger = Logger.writing(to: log, level: .info)
        try await withManualEngine(manifolds, logger: logger) { engine, clock in
            await waiting.wait(for: "start")
            await waiting.wait(for: "run ready")
            try await until(engine) { $0["ready"]?.state == .started }
            clock.advance(by: .seconds(5))
            try await until(engine) { report in report.manifolds.allSatisfy { $0.failureCount == 1 } }
        }
        let debug = log.lines.filter { $0.hasPrefix("debug") }.map { $0.split(separator: " {")[0] }.sorted()
        #expect(debug == ["debug ready waits", "debug start waits"])
    }

    @Test("a recorded line is limited in length and number of metadata values")
    func size() {
        let long = String(repeating: "é", count: 4000)
        var metadata: Logger.Metadata = ["a": ["nested": .string(long)]]
        for number in 10..<40 { metadata["m\(number)"] = "x" }
        let event = LogEvent(
            level: .debug,
            message: "\(long)",
            error: nil,
            metadata: nil,
            source: nil,
            file: "M/f",
            function: "f",
            line: 1
        )
        let line = FlightLine(event, metadata: metadata, at: .zero)
        #expect(line.message.utf8.count <= FlightLine.longest && line.message.hasSuffix("é…"))
        #expect(line.metadata.count == FlightLine.mostMetadata)
        guard case .string(let text)? = line.metadata["a"] else { return #expect(Bool(false), "the value is not text") }
        #expect(text.utf8.count <= FlightLine.longest)
    }

    /// Waits until the engine has recorded at least `lines` log lines of the manifold `name`.
    private static func untilRecorded(_ engine: Engine, _ name: String, lines: Int) async {
        while await engine.runner.recordedLines(of: name) < lines && !Task.isCancelled { await Task.yield() }
    }
}

extension EngineRunner {
    fileprivate func recordedLines(of name: String) -> Int {
        self.machine.ids[name].flatMap { self.slots[$0].handle?.log.recordedLines } ?? 0
    }
}
