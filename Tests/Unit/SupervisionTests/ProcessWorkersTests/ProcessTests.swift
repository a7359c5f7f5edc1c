import DependencyEngine
import DependencyEngineTesting
import Glibc
import HoldfastTestSupport
import HoldfastUtilities
import Logging
import ProcessWorkers
import Testing

@Suite(.timeLimit(.minutes(5))) struct ProcessTests {
    private struct Log: LogHandler {
        let lines = Locked<[String]>([])
        var metadata: Logger.Metadata = [:]
        var logLevel = Logger.Level.info

        subscript(metadataKey key: String) -> Logger.MetadataValue? {
            get { self.metadata[key] }
            set { self.metadata[key] = newValue }
        }

        func log(event: LogEvent) { self.lines.withLock { $0.append("\(event.message)") } }
    }

    private let log = Log()
    private var logger: Logger { Logger(label: "test") { _ in self.log } }
    private var lines: [String] { self.log.lines.withLock { $0 } }

    private func shell(_ script: String) -> Manifold { .process("shell") { Program("bash", ["-c", script]) } }

    /// Waits until the script has printed a process id.
    private func printedID() async throws -> pid_t {
        try await eventually("a process id") { self.lines.contains { pid_t($0) != nil } }
        return try #require(self.lines.compactMap { pid_t($0) }.first)
    }

    @Test("a program returns its standard output up to a limit, and is killed if it writes more")
    func output() async throws {
        let script = "echo a; echo; echo log >&2; printf b"
        #expect(try await Program("sh", ["-c", script]).run(outputLimit: 4) == "a\n\nb")
        let error = await #expect(throws: ProgramError.self) {
            try await Program("sh", ["-c", "\(script); sleep 999"]).run(outputLimit: 3)
        }
        #expect(error?.description.contains("raise outputLimit") == true)
    }

    @Test("a program gets its arguments and environment from its inputs, and its end is a failure with its last output")
    func inputs() async throws {
        let word = Resource<String>("word")
        let manifold = Manifold.process("echo", needs: word) { word in
            Program("sh", ["-c", "echo $0 $WORD $PWD >&2", word], environment: ["WORD": word], directory: "/")
        }
        try await withEngine([.constant(word, "hi"), manifold], clock: ManualClock(), failing: ["echo"]) { engine in
            try await until(engine) { $0["echo"]?.state == .backingOff }
            #expect(await engine.report()["echo"]?.lastError == "sh exited with status 0; its last output: hi hi /")
        }
    }

    @Test("a missing program never becomes ready")
    func missing() async throws {
        try await withEngine(
            [.process("missing") { Program("/missing") }],
            clock: ManualClock(),
            failing: ["missing"],
            logger: self.logger
        ) { engine in
            try await until(engine) { $0["missing"]?.state == .backingOff }
            #expect(await engine.report()["missing"]?.lastError == "cannot run /missing: No such file or directory")
        }
        #expect(!self.lines.contains("missing ready"))
    }

    @Test("a line whose only program is missing never becomes ready")
    func missingInLine() async throws {
        try await withEngine(
            [.process("line") { Program(shell: "A=1 ./missing") }],
            clock: ManualClock(),
            failing: ["line"]
        ) { engine in
            try await until(engine) { $0["line"]?.state == .backingOff }
            #expect(await engine.report()["line"]?.startCount == 0)
        }
    }

    @Test("a server behind a wrapper gets the stop signal, and its last lines are logged")
    func wrapper() async throws {
        let manifold = self.shell(
            "(trap 'seq -f line%g 3000; exit' TERM; echo $BASHPID; while sleep 0.1; do :; done) & wait"
        )
        try await withEngine([manifold], logger: self.logger) { engine in
            let server = try await self.printedID()
            try await engine.uninstall("shell")
            #expect(kill(server, 0) != 0 && self.lines.contains("line3000"))
        }
    }

    @Test("a guard that was suspended continues, and stops its program")
    func suspendedGuard() async throws {
        try await withEngine([self.shell("echo $PPID; exec sleep 999")], clock: ManualClock(), logger: self.logger) {
            engine in
            kill(try await self.printedID(), SIGSTOP)
            try await engine.park("shell")
            try await until(engine) { $0["shell"]?.state == .parked }
        }
    }

    @Test("a daemon that ignores the stop signal is killed after the declared time, and the error names the remedy")
    func daemon() async throws {
        try await withEngine(
            [self.shell("trap '' TERM; setsid sleep 999 & echo $!; wait").stopping(graceful: .milliseconds(100))],
            clock: ManualClock(),
            failing: ["shell"],
            logger: self.logger
        ) { engine in
            let daemon = try await self.printedID()
            try await engine.ready(["shell"])
            try await engine.park("shell")
            try await until(engine) { $0["shell"]?.state == .parked }
            #expect(kill(daemon, 0) != 0)
            let error = await engine.detailedReport(within: .zero)["shell"]?.stopError ?? ""
            #expect(
                error.hasPrefix("it was killed")
                    && error.contains("had got the signal: raise the time in stopping(graceful:)"),
                "\(error)"
            )
        }
    }

    @Test("a failed program restarts only after its daemons are gone")
    func leftovers() async throws {
        try await withEngine(
            [self.shell("trap '' TERM; setsid sleep 999 & echo $!")],
            clock: ManualClock(),
            failing: ["shell"],
            logger: self.logger
        ) {
            engine in
            try await until(engine) { $0["shell"]?.state == .backingOff }
            #expect(kill(try await self.printedID(), 0) != 0)
        }
    }

    @Test("if its guard is killed, a worker fails after its daemons are gone")
    func killedGuard() async throws {
        try await withEngine(
            [self.shell("setsid sh -c \"echo \\$\\$; kill -9 $PPID; exec sleep 999\" & wait")],
            clock: ManualClock(),
            failing: ["shell"],
            logger: self.logger
        ) { engine in
            try await until(engine) { $0["shell"]?.lastError?.hasSuffix("was killed") == true }
            #expect(kill(try await self.printedID(), 0) != 0)
        }
    }

    @Test("lines are split at 48 KiB, and run throws the exit status")
    func longLines() async throws {
        let error = await #expect(throws: ProgramError.self) {
            try await withLogger(self.logger) { _ in
                try await Program("sh", ["-c", "printf '%49152s\\n%49153s'; exit 3"]).run()
            }
        }
        #expect(error?.status == 3 && self.lines.map(\.count) == [49_152, 49_152, 1])
    }

    @Test("the last lines are logged in order, even if the program has exceeded its rate")
    func lastLines() async throws {
        try await withLogger(self.logger) { _ in try await Program("seq", ["2000"], logLinesPerSecond: 1).run() }
        #expect(self.lines.suffix(200) == (1_801...2_000).map { "\($0)" }[...])
        #expect(self.lines.count < 1_000 && self.lines.contains { $0.hasPrefix("dropped ") })
    }

    @Test("arguments may have 128 KiB, and much longer ones give an error with a remedy")
    func longArguments() async throws {
        let argument = String(repeating: "x", count: 64 << 10)
        try await Program("true", [argument, argument]).run()
        let error = await #expect(throws: ProgramError.self) {
            try await Program("true", [argument, argument, argument]).run()
        }
        #expect(error?.description.hasSuffix("pass them in a file") == true)
    }

    @Test("a cancelled run ends its program")
    func cancelled() async throws {
        let task = withLogger(self.logger) { _ in
            Task { try await Program("sh", ["-c", "trap '' TERM; echo $$; sleep 999"]).run(stopTime: .zero) }
        }
        let id = try await self.printedID()
        task.cancel()
        await #expect(throws: CancellationError.self) { try await task.value }
        #expect(kill(id, 0) != 0)
    }
}
