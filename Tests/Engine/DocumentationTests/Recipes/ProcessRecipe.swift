import DependencyEngine
import DependencyEngineTesting
import Foundation
import Testing

/// An external program has ended by itself.
struct ProgramEnded: Error {
    var status: Int32
}

/// Runs an external program until the worker must stop.
struct ExternalProgram: Worker {
    let path: String
    var arguments: [String] = []

    func run(_ context: WorkerContext) async throws {
        let process = Process()
        process.executableURL = URL(filePath: self.path)
        process.arguments = self.arguments
        let (ends, continuation) = AsyncStream.makeStream(of: Int32.self)
        process.terminationHandler = { process in
            continuation.yield(process.terminationStatus)
            continuation.finish()
        }
        try withoutBlockedSignals { try process.run() }
        async let _: Void = {
            await context.stop.wait()
            // This sends SIGTERM.
            if process.isRunning { process.terminate() }
        }()
        for await status in ends where !context.stop.isRequested { throw ProgramEnded(status: status) }
        // If the program ignores SIGTERM, the engine cancels this task, which also ends the loop.
        if process.isRunning { kill(process.processIdentifier, SIGKILL) }
    }
}

/// Calls `body` while the current thread blocks no signals.
///
/// On Linux, a new process inherits the blocked signals of the thread that starts it. Most threads of a Swift program
/// block SIGTERM, so `Process.terminate()` would have no effect.
func withoutBlockedSignals(_ body: () throws -> Void) rethrows {
    var none = sigset_t()
    var previous = sigset_t()
    sigemptyset(&none)
    pthread_sigmask(SIG_SETMASK, &none, &previous)
    defer { pthread_sigmask(SIG_SETMASK, &previous, nil) }
    try body()
}

@Suite(.timeLimit(.minutes(1))) struct ProcessRecipe {
    @Test("an external program ends when its worker must stop")
    func stops() async throws {
        let program = Manifold("program") { ExternalProgram(path: "/bin/sleep", arguments: ["3600"]) }
        try await withEngine([program]) { engine, _ in try await engine.ready(["program"]) }
    }

    @Test("if an external program ends by itself, its worker fails with the exit status")
    func fails() async throws {
        let program = Manifold("program") { ExternalProgram(path: "/bin/sh", arguments: ["-c", "exit 3"]) }
        try await withEngine([program]) { engine, _ in
            try await until(engine) { $0["program"]?.failureCount == 1 }
            #expect(await engine.report()["program"]?.lastError == "ProgramEnded(status: 3)")
        }
    }
}
