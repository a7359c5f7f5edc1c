import DependencyEngine
import DependencyEngineTesting
import FoundationEssentials
import Glibc
import HoldfastExternalPrograms
import HoldfastTestSupport
import HoldfastUtilities
import ProcessWorkers
import Testing

/// A permit (the right to run a program, such as a lease) that the test controls.
private final class FakePermit: ProgramPermit {
    struct State {
        var deadlines = ProgramDeadlines(stop: .sinceBoot() + .seconds(3_600), kill: .sinceBoot() + .seconds(3_600))
        var isRequested = false
        var isLost = false
    }

    struct End: Equatable {
        var isUnused = true
        var hasFailed = false
    }

    let token: UInt64
    let state = Watched.make(State())
    let ending = Locked<End?>(nil)
    private let isTaken = Locked(false)

    init(token: UInt64 = 7) { self.token = token }

    var lease: LeaseEnvironment.Lease { .init(name: "fake", holder: "test", token: self.token, slot: 1) }
    var deadlines: ProgramDeadlines { self.state.watched.current.deadlines }
    var endReason: String { "the test has ended the permit" }
    var isEnding: Bool { self.state.watched.current.isRequested }
    var isLost: Bool { self.state.watched.current.isLost }
    var timeAfterCancellation: Duration? { nil }
    var ended: End? { self.ending.withLock { $0 } }

    func changes() -> AsyncStream<Void> {
        AsyncStream { continuation in
            let task = Task { for await _ in self.state.watched.changes() { continuation.yield() } }
            continuation.onTermination = { _ in task.cancel() }
        }
    }

    func untilRequested() async throws { try await self.until(\.isRequested) }

    func untilLost() async throws -> Duration {
        try await self.until(\.isLost)
        return .zero
    }

    func expire() { self.state.setter.update { $0.deadlines = ProgramDeadlines(stop: .zero, kill: .zero) } }

    func end(isUnused: Bool, hasFailed: Bool) {
        self.ending.withLock { $0 = End(isUnused: isUnused, hasFailed: hasFailed) }
    }

    private func until(_ condition: (State) -> Bool) async throws {
        for await state in self.state.watched.changes() where condition(state) { return }
        throw CancellationError()
    }

    /// Returns `program`, set up to run under this permit. The permit is granted only once, so a restart of the program
    /// keeps waiting for it.
    func held(by program: Program = Program("sleep", ["999"])) -> Program {
        var program = program
        program.acquirePermit = { _ in
            if self.isTaken.withLock({ exchange(&$0, with: true) }) {
                try await FirstResult<Void>().valueUnlessCancelled()
            }
            return self
        }
        return program
    }
}

@Suite(.timeLimit(.minutes(5))) struct CoverageTests {
    private let permit = FakePermit()
    private let holder = Resource<Void>("holder")
    private let middle = Resource<Void>("middle")

    private var holding: Manifold { .process(self.holder) { self.permit.held() } }

    private static func token() async throws -> String {
        try await Program("sh", ["-c", "printf ${HOLDFAST_TOKEN:-none}"]).run(outputLimit: 16)
    }

    /// Returns a worker that ignores its stop request and its cancellation until the test completes `end`.
    private static func slow(until end: FirstResult<Void>) -> ClosureWorker {
        ClosureWorker { context in
            try await end.value()
            await context.stop.wait()
        }
    }

    private func process(of name: String, in engine: Engine) async throws -> pid_t {
        try await eventually("\(name) runs") {
            await engine.detailedReport(within: .seconds(60))[name]?.details?["pid"].flatMap { pid_t($0) }
        }
    }

    @Test("a probe and the workers that restart with the holder get its token, but not those behind a handle")
    func tokens() async throws {
        let tokens = Locked<[String: String]>([:])
        @Sendable func record(_ name: String) async throws {
            let token = try await Self.token()
            tokens.withLock { $0[name] = token }
        }
        let graph = Graph {
            Manifold.process(self.holder) {
                self.permit.held()
            } ready: {
                try await record("probe")
            }
            Manifold.computed(self.middle, needs: self.holder) { _ in try await record("direct") }
            Manifold.job("indirect", needs: self.middle) { _ in try await record("indirect") }
            Manifold.job("behind-job", needs: Resource<Void>("indirect")) { _ in try await record("behind-job") }
            Manifold.job("after", needs: self.holder.after) { _ in try await record("after") }
        }
        try await withEngine(graph) { try await $0.ready(["behind-job", "after"]) }
        #expect(
            tokens.withLock { $0 } == [
                "probe": "7", "direct": "7", "indirect": "7", "behind-job": "7", "after": "none",
            ]
        )
        #expect(self.permit.ended == FakePermit.End())
    }

    @Test("under two permits, a program gets the token of its own, or none")
    func twoTokens() async throws {
        let (second, tokens) = (FakePermit(token: 8), Locked<[String]>([]))
        let graph = Graph {
            self.holding
            Manifold.process(self.middle, needs: self.holder) { _ in
                second.held()
            } ready: { _ in
                let token = try await Self.token()
                tokens.withLock { $0 = [token] }
            }
            Manifold.job("last", needs: self.middle) { _ in
                let token = try await Self.token()
                tokens.withLock { $0.append(token) }
            }
        }
        try await withEngine(graph) { try await $0.ready(["last"]) }
        #expect(tokens.withLock { $0 } == ["8", "none"])
    }

    @Test("the guard of a covered program enforces the earliest deadline of its permits", arguments: [0, 1])
    func deadlines(ending: Int) async throws {
        let permits = [self.permit, FakePermit(token: 8)]
        let (end, slow) = (FirstResult<Void>(), Resource<Void>("slow"))
        let graph = Graph {
            self.holding
            Manifold.process(self.middle) { permits[1].held() }
            Manifold.process(slow, needs: self.holder, self.middle) { _, _ in Program("sleep", ["999"]) }
            // The worker `last` takes long to stop. It depends on the program `slow`, so the engine does not ask that
            // program to stop until `last` has ended.
            Manifold("last", needs: slow) { _ in Self.slow(until: end) }.stopping(graceful: .seconds(3_600))
        }
        try await withEngine(graph) { engine in
            try await engine.ready(["last"])
            let process = try await self.process(of: "slow", in: engine)
            permits[ending].state.setter.update { $0.deadlines.stop = .zero }
            try await eventually("the program ends") { kill(process, 0) != 0 }
            #expect(permits[ending].ended == nil)
            end.complete(.success(()))
            try await eventually { permits[ending].ended == FakePermit.End() }
            #expect(permits[1 - ending].ended == nil)
        }
    }

    @Test(
        "the permit ends only after the last covered worker, and only a failure counts against the host",
        arguments: ["crash", "failed check", "stop", "hand-over"]
    )
    func release(cause: String) async throws {
        let end = FirstResult<Void>()
        let graph = Graph {
            self.holding
            Manifold("slow", needs: self.holder) { _ in Self.slow(until: end) }.stopping(graceful: .seconds(3_600))
        }
        try await withEngine(graph, failing: ["holder"]) { engine in
            try await engine.ready(["slow"])
            let process = try await self.process(of: "holder", in: engine)
            switch cause {
            case "crash": kill(process, SIGKILL)
            case "failed check":
                try await engine.fail("holder", EngineError.notReady(manifold: "holder", cause: "no answer"))
            case "stop": try await engine.park("holder")
            default: self.permit.state.setter.update { $0.isRequested = true }
            }
            try await until(engine) { $0["slow"]?.state == .stopping }
            #expect(self.permit.ended == nil)
            // The program must keep running while the worker that depends on it is still stopping, unless the program
            // has crashed.
            #expect(cause == "crash" || kill(process, 0) == 0)
            end.complete(.success(()))
            let hasFailed = ["crash", "failed check"].contains(cause)
            #expect(try await eventually { self.permit.ended } == FakePermit.End(hasFailed: hasFailed))
            #expect(await engine.report()["holder"]?.failureCount == (hasFailed ? 1 : 0))
        }
    }

    @Test("a hand-over also waits for the dependent of a covered worker that has already failed")
    func brokenChain() async throws {
        let end = FirstResult<Void>()
        let graph = Graph {
            self.holding
            Manifold.process(self.middle, needs: self.holder) { _ in Program("sleep", ["999"]) }
            Manifold("slow", needs: self.middle) { _ in Self.slow(until: end) }.stopping(graceful: .seconds(3_600))
        }
        try await withEngine(graph, failing: ["middle"]) { engine in
            try await engine.ready(["slow"])
            kill(try await self.process(of: "middle", in: engine), SIGKILL)
            try await until(engine) { $0["slow"]?.state == .stopping }
            self.permit.state.setter.update { $0.isRequested = true }
            try await until(engine) { $0["holder"]?.reason?.hasSuffix("waits for slow to finish") == true }
            #expect(self.permit.ended == nil)
            end.complete(.success(()))
            #expect(try await eventually { self.permit.ended } == FakePermit.End())
        }
    }

    @Test("a covered program that fails restarts under the same permit")
    func restart() async throws {
        let graph = Graph {
            self.holding
            Manifold.process(self.middle, needs: self.holder) { _ in Program("sleep", ["999"]) }
                .restart(RestartPolicy(firstDelay: .milliseconds(1)))
        }
        try await withEngine(graph, failing: ["middle"]) { engine in
            kill(try await self.process(of: "middle", in: engine), SIGKILL)
            try await until(engine) { $0["middle"]?.state == .ready && $0["middle"]?.generation == 2 }
            #expect(self.permit.ended == nil)
        }
    }

    @Test(
        "after a loss, a covered Swift worker is cancelled at once, also behind one that has failed",
        arguments: [false, true]
    )
    func cancellation(hasFailed: Bool) async throws {
        let graph = Graph {
            self.holding
            Manifold.process(self.middle, needs: self.holder) { _ in Program("sleep", ["999"]) }
            Manifold("swift", needs: self.middle) { _ in
                ClosureWorker { _ in try await FirstResult<Void>().valueUnlessCancelled() }
            }
            .stopping(graceful: .seconds(3_600))
        }
        try await withEngine(graph, failing: ["middle", "swift"]) { engine in
            try await engine.ready(["swift"])
            if hasFailed {
                kill(try await self.process(of: "middle", in: engine), SIGKILL)
                try await until(engine) { $0["swift"]?.state == .stopping }
            }
            self.permit.state.setter.update { ($0.isRequested, $0.isLost) = (true, true) }
            #expect(try await eventually { self.permit.ended } == FakePermit.End())
        }
    }

    @Test("a program does not start if its deadline has already passed")
    func lateStart() async throws {
        self.permit.state.setter.update { $0.deadlines.stop = .zero }
        // An attempt to start this program would fail with another error.
        let program = self.permit.held(by: Program("true", user: "missing-user"))
        let error = await #expect(throws: ProgramError.self) { try await program.run() }
        #expect(error?.description == self.permit.endReason)
    }

    @Test("the permit is kept and the engine stays while a covered process cannot be killed", arguments: [false, true])
    func survivor(isForced: Bool) async throws {
        let (clock, program) = (ManualClock(), Locked<ExternalWork?>(nil))
        let engine = try await Engine(clock: clock) {
            self.holding
            Manifold.computed(self.middle, needs: self.holder) { _ in
                program.withLock { $0 = ExternalWork(under: .current) }
            }
        }
        let run = Task { try await engine.run() }
        try await engine.ready([self.middle.name])
        engine.shutdown()
        try await eventually("the holder's program has ended") { self.permit.deadlines.kill == .zero }
        program.withLock { $0 }?.isEnding(survivor: "it cannot be killed")
        try await until(engine) { $0["holder"]?.reason == "it cannot be killed" }
        for _ in 0..<3 {
            clock.advance(by: .seconds(60))
            let report = await engine.report()
            #expect(report.state == .stopping && report["holder"]?.reason == "it cannot be killed")
        }
        if isForced {
            run.cancel()
            try await eventually("the engine ends") {
                clock.advance(by: .seconds(1))
                return await engine.state == .stopped
            }
        }
        #expect(self.permit.ended == nil)
        program.withLock { $0 }?.ended()
        #expect(try await eventually { self.permit.ended } == FakePermit.End())
        await #expect(throws: EngineError.self) { try await run.value }
    }

    @Test("a program that has outlived its worker ends before the permit")
    func strayProgram() async throws {
        let file = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString).path
        defer { unlink(file) }
        let graph = Graph {
            self.holding
            Manifold.computed(self.middle, needs: self.holder) { _ in
                _ = Task { try await Program(shell: "echo $$ >\(file); exec sleep 999").run() }
            }
        }
        let process = try await withEngine(graph) { _ in
            try await eventually {
                (try? String(contentsOfFile: file, encoding: .utf8)).flatMap { pid_t($0.dropLast()) }
            }
        }
        #expect(self.permit.ended == FakePermit.End())
        #expect(kill(process, 0) != 0)
    }
}
