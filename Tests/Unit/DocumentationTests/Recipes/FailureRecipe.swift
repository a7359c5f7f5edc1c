import DependencyEngine
import DependencyEngineTesting
import Logging
import Synchronization
import Testing

struct Busy: Error {
    var retryAfter: Duration
}

struct WrongPassword: Error {}

extension Manifold {
    var asRemoteService: Manifold {
        self.classifying { error in
            switch error {
            case let busy as Busy: .retry(after: busy.retryAfter, because: busy)
            case is WrongPassword: .park("the password is wrong: correct it, then resume")
            default: nil
            }
        }
    }
}

struct Damaged: Error {}

extension Manifold {
    /// Ends the engine after the third error of this kind. After all other errors, the manifold restarts.
    var endingIfDamaged: Manifold {
        let count = Mutex(0)
        return self.classifying { error in
            guard error is Damaged else { return nil }
            let isLast = count.withLock { count in
                count += 1
                return count == 3
            }
            return isLast ? .fatal(error) : nil
        }
    }
}

extension Manifold {
    /// After five failures in a row, the program exits with a code for which systemd does not restart it.
    var asIndispensable: Manifold {
        self.restart(RestartPolicy(budget: 5, exhausted: .endEngine(code: 78)))
    }
}

/// Runs the program until it receives SIGTERM or SIGINT, or until an error ends the engine.
func runApplication() async throws {
    let engine = Engine(logger: Logger(label: "application"))
    try await engine.install(application)
    await engine.runAndExit()
}

@Suite(.timeLimit(.minutes(1))) struct FailureRecipe {
    @Test("a busy service determines the next attempt, and a wrong password is not retried")
    func classified() async throws {
        let busy = Manifold("busy") { () -> Idle in throw Busy(retryAfter: .seconds(120)) }.asRemoteService
            .restart(RestartPolicy(jitter: 0))
        let wrong = Manifold("wrong") { () -> Idle in throw WrongPassword() }.asRemoteService
        try await withEngine([busy, wrong], clock: ManualClock(), failing: ["*"]) { engine in
            try await until(engine) { $0["busy"]?.state == .backingOff && $0["wrong"]?.state == .parked }
            #expect(await engine.report()["busy"]?.retryInMilliseconds == 120_000)
            #expect(try await engine.why("wrong").reason.contains("the password is wrong"))
        }
    }

    @Test("the third error of one kind ends the engine")
    func damaged() async throws {
        await #expect(throws: EngineError.self) {
            let clock = ManualClock()
            try await withEngine(
                [Manifold("a") { () -> Idle in throw Damaged() }.endingIfDamaged],
                clock: clock,
                failing: ["*"]
            ) { engine in
                for failures in 1...2 {
                    try await until(engine) { $0["a"]?.failureCount == failures }
                    clock.advance(by: .seconds(60))
                }
                try await until(engine) { $0.state == .stopped }
                #expect(await engine.fatalErrors.count == 1)
            }
        }
    }

    @Test("too many failures end the engine with an exit code")
    func code() async throws {
        let clock = ManualClock()
        let engine = Engine(clock: clock)
        try await engine.install([Manifold("a") { () -> Idle in throw Unreachable() }.asIndispensable])
        let run = Task { try await engine.run() }
        for failures in 1..<5 {
            try await until(engine) { $0["a"]?.failureCount == failures }
            clock.advance(by: .seconds(60))
        }
        do {
            try await run.value
            Issue.record("the engine ended without an error")
        } catch let error as EngineError {
            #expect(error.code == .budgetSpent && error.exitStatus == 78)
        }
    }

    @Test("runAndExit ends the process with the code of the restart policy")
    func process() async {
        await #expect(processExitsWith: .exitCode(78)) {
            let policy = RestartPolicy(budget: 1, exhausted: .endEngine(code: 78))
            let engine = Engine()
            try await engine.install([Manifold("a") { () -> Idle in throw Unreachable() }.restart(policy)])
            await engine.runAndExit()
        }
    }
}
