import DependencyEngine
import EngineAgent
import Foundation
import HoldfastClient
import HoldfastLeadership
import HoldfastUtilities
import Logging

/// The agent in Swift and the user of the Swift client that `Tests/Programs/Faults/age` tests.
///
/// Each line of standard input names an event and a count, as in `log 100`. The agent repeats the event that often, and
/// then writes a line to standard output.
@main struct AgingAgent: Agent {
    struct Settings: AgentSettings {
        /// A change of this value restarts the workers.
        var revision = 0
        var probes = false
        var leads = false
    }

    private static let probeCount = Locked(0)
    private static let timeout = Duration.seconds(120)

    static func graph(_ settings: Setting<Settings>) throws -> Graph {
        Manifold("requests") {
            ClosureWorker { context in try await context.untilStopped { try await Self.serve(context.logger) } }
        }

        let base = Resource<Int>("base")
        Manifold.computed(base, needs: settings.revision) { $0 }
        Manifold("dependent", needs: base) { _ in Self.announcingWorker() }

        if settings.current.probes {
            // On a busy machine, many probes exceed such a short interval. That must not restart the worker.
            Manifold("probed", start: { Self.announcingWorker() }, ready: { _ in Self.probeCount.withLock { $0 += 1 } })
                .liveness(.probed(every: .milliseconds(2), failures: 1_000_000))
        }
        if settings.current.leads {
            let client = try LeaseClient(.loadFromEnvironment())
            let leadership = Resource<HeldLease>("leadership")
            Manifold.leadership(leadership) { Election("age", client: client) }
            Manifold("leader", needs: leadership) { lease in
                Self.announcingWorker("another tenure, with token \(lease.token)")
            }
        }
    }

    private static func announcingWorker(_ message: String = "another start") -> ClosureWorker {
        ClosureWorker { context in
            context.logger.info("\(message)")
            await context.stop.wait()
        }
    }

    private static func serve(_ logger: Logger) async throws {
        var sharedClient: LeaseClient?
        func client() throws -> LeaseClient {
            let client = try sharedClient ?? LeaseClient(.loadFromEnvironment(), logger: logger)
            sharedClient = client
            return client
        }
        for await request in Self.requests() {
            let words = request.split(separator: " ")
            guard words.count == 2, let count = Int(words[1]) else { throw ConfigurationError("write EVENT COUNT") }
            switch words[0] {
            case "log":
                for number in 0..<count { logger.info("another line", metadata: ["number": "\(number)"]) }
            case "probe":
                let goal = Self.probeCount.withLock { $0 } + count
                while Self.probeCount.withLock({ $0 }) < goal { try await Task.sleep(for: .milliseconds(10)) }
            case "check":
                for _ in 0..<count { try await Self.check(with: client()) }
            case "tenure":
                for _ in 0..<count { try await client().withLease("age") { _ in } }
            case "log-in":
                for _ in 0..<count {
                    let client = try LeaseClient(.loadFromEnvironment(), logger: logger)
                    _ = try await client.check("age", timeout: Self.timeout)
                    await client.close()
                }
            default: throw ConfigurationError("there is no event '\(words[0])'")
            }
            try FileHandle.standardOutput.write(contentsOf: Data("done\n".utf8))
        }
    }

    /// Repeats a call until it succeeds. After many lost connections, a client retries only one call in a second.
    private static func check(with client: LeaseClient) async throws {
        while (try? await client.check("age", timeout: Self.timeout)) == nil {
            try await Task.sleep(for: .milliseconds(10))
        }
    }

    /// Returns the lines of standard input. Reading them blocks, so it has its own thread.
    private static func requests() -> AsyncStream<String> {
        AsyncStream { lines in
            Thread.detachNewThread {
                while let line = readLine() { lines.yield(line) }
                lines.finish()
            }
        }
    }
}
