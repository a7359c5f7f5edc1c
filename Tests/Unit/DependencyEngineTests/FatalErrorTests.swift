import DependencyEngineTesting
import Logging
import Testing

@testable import DependencyEngine

/// A log handler that writes the log lines with the level `error` to a journal.
private struct ErrorLog: LogHandler {
    var journal: Journal
    var metadata: Logger.Metadata = [:]
    var logLevel = Logger.Level.error

    subscript(metadataKey key: String) -> Logger.MetadataValue? {
        get { self.metadata[key] }
        set { self.metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        self.journal.append("\(event.message) \(event.metadata?["error"] ?? "")")
    }
}

@Suite(.timeLimit(.minutes(2))) struct FatalErrorTests {
    private func fatal(_ text: String) -> Verdict { .fatal(TextError(description: text)) }

    @Test("of several fatal errors, the first ends the engine")
    func first() throws {
        var rig = try MachineRig([declare("a", draining: .seconds(5)), declare("b", draining: .seconds(5))])
        rig.started("a", "b")
        rig.ended("b", error: self.fatal("first"))
        rig.ended("a", error: self.fatal("second"))
        #expect(rig.outcome == .fatal(rig.id("b"), "first"))
    }

    @Test("run throws the first error, and the others are logged and available")
    func thrown() async throws {
        let log = Journal()
        let logger = Logger(label: "test", factory: { _ in ErrorLog(journal: log) })
        let engine = Engine(logger: logger, clock: ManualClock())
        let gate = Gate()
        // The error of `first` ends the engine. While the engine drains the other workers, `second` fails too.
        let first = Manifold("first") { ClosureWorker { _ in throw self.fatal("mild") } }
        let second = Manifold("second") {
            ClosureWorker { context in
                gate.open()
                await context.stop.drainRequested()
                throw self.fatal("severe")
            }
        }
        .draining(upTo: .seconds(5))
        try await engine.install([second])
        let run = Task { try await engine.run() }
        await gate.pass()
        try await engine.install([first])
        let result = await run.result
        guard case .failure(let error as EngineError) = result, let cause = error.underlyingError else {
            Issue.record("unexpected result: \(result)")
            return
        }
        #expect(error.manifolds == ["first"] && "\(cause)" == "mild")
        #expect(
            await engine.fatalErrors.map(\.description) == [
                "manifold first shut down the engine: mild", "manifold second shut down the engine: severe",
            ]
        )
        #expect(log.lines.contains { $0.contains("another error also shut down the engine") && $0.contains("severe") })
    }
}
