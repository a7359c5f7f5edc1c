import Foundation
import HoldfastTestSupport
import Testing

/// Tests how a process with an engine ends. Each test starts the program `EngineProcess`.
@Suite(.serialized, .timeLimit(.minutes(5))) struct ProcessTests {
    /// Runs one case of the program, and returns its exit status and its output.
    ///
    /// - Parameter isTerminated: Whether the process receives SIGTERM as soon as all its manifolds are ready.
    private func run(_ name: String, isTerminated: Bool) async throws -> (status: Int32, output: String) {
        try await withCheckedThrowingContinuation { continuation in
            // Use a new thread, because waiting for the process would block one of Swift's threads.
            Thread.detachNewThread {
                continuation.resume(with: Result { try Self.runAndWait(name, isTerminated: isTerminated) })
            }
        }
    }

    private static func runAndWait(_ name: String, isTerminated: Bool) throws -> (status: Int32, output: String) {
        let process = Process()
        process.executableURL = program("HoldfastEngineProcess")
        process.arguments = [name]
        let pipe = Pipe()
        process.standardOutput = pipe
        process.standardError = pipe
        try process.run()
        // Kill the process if it does not end by itself.
        let limit = DispatchSource.makeTimerSource()
        limit.schedule(deadline: .now() + 60)
        limit.setEventHandler { kill(process.processIdentifier, SIGKILL) }
        limit.resume()
        defer { limit.cancel() }
        var output = Data()
        if isTerminated {
            while !String(decoding: output, as: UTF8.self).contains("everything ready") {
                let more = pipe.fileHandleForReading.availableData
                if more.isEmpty { break }
                output.append(more)
            }
            process.terminate()
        }
        output.append(pipe.fileHandleForReading.readDataToEndOfFile())
        process.waitUntilExit()
        return (process.terminationStatus, String(decoding: output, as: UTF8.self))
    }

    @Test(
        "a process ends after SIGTERM even if its workers block or use all threads, or ignore their cancellation",
        arguments: ["blocking", "spinning", "sleeping", "blocked-pool", "spinning-pool"]
    )
    func stubbornWorkers(name: String) async throws {
        let (status, output) = try await self.run(name, isTerminated: true)
        #expect(status == 1, "\(output)")
        #expect(output.contains("did not stop in time and may still run"), "\(output)")
    }

    @Test("the engine ends the process if blocked threads prevent the caller of run from continuing")
    func blockedCaller() async throws {
        let (status, output) = try await self.run("blocked-caller", isTerminated: false)
        #expect(status == 1, "\(output)")
        #expect(output.contains("the process exits, because all of Swift's threads are blocked"), "\(output)")
    }

    @Test(
        "the exit status is 0 after SIGTERM, the code of the restart policy, or 1 after another error",
        arguments: [("idle", 0), ("budget", 78), ("fatal", 1)] as [(String, Int32)]
    )
    func status(name: String, expected: Int32) async throws {
        let (status, output) = try await self.run(name, isTerminated: expected == 0)
        #expect(status == expected, "\(output)")
    }

    @Test("a worker that outlasts a lost lease ends the process")
    func lostLease() async throws {
        let (status, output) = try await self.run("lost-lease", isTerminated: false)
        #expect(status == 1)
        #expect(
            output.contains("the worker writer has crashed the process: it was lost, and the worker writer"),
            "\(output)"
        )
    }

    @Test("an abandoned worker leaves the exporter its time while the lease is safe")
    func lateExporter() async throws {
        let (_, output) = try await self.run("late-exporter", isTerminated: true)
        #expect(output.contains("exported") && !output.contains("has crashed the process"), "\(output)")
    }
}
