import HoldfastClient
import LoadReport
import MetricsClient
import Utilities

/// Measures three controllers while 2,000 clients hold 600,000 leases in sessions, and then stops half of the clients
/// without ending their sessions.
struct SessionBenchmark {
    let children: ChildProcesses
    private static let clients = 2_000
    private static let leasesPerClient = 300
    private static let duration = Duration.seconds(30)
    private static let measuredTime = Duration.seconds(20)

    private enum Phase: Sendable {
        case holding, halfStopped, ended
    }

    /// What the clients of one run share.
    private final class Run: Sendable {
        let ready = Locked(0)
        let lost = Locked(0)
        let phase = Locked(Phase.holding)

        func wait(while condition: (Phase) -> Bool) async throws {
            while condition(self.phase.withLock { $0 }) {
                try await Task.sleep(for: .milliseconds(100), clock: .continuous)
            }
        }
    }

    func measure() async throws -> [Figure] {
        try await LocalCluster.with(self.children) { cluster in
            let run = Run()
            return try await withThrowingTaskGroup { group in
                for number in 0..<Self.clients {
                    group.addTask { try await Self.hold(number, cluster, run) }
                    try await Task.sleep(for: .milliseconds(10), clock: .continuous)
                }
                while run.ready.withLock({ $0 }) < Self.clients {
                    try await Task.sleep(for: .milliseconds(100), clock: .continuous)
                }
                var figures = try await Self.costs(of: cluster)
                figures.append(try await Self.timeToExpire(cluster, run))
                run.phase.withLock { $0 = .ended }
                try await group.waitForAll()
                figures.append(Figure("session.lost", unit: "", [Double(run.lost.withLock { $0 })]))
                return figures
            }
        }
    }

    /// Runs one client. Clients with even numbers close their connection in the second phase, as if they were killed.
    private static func hold(_ number: Int, _ cluster: LocalCluster, _ run: Run) async throws {
        let client = try cluster.client(of: [1 + number % 3])
        let isStopped = number.isMultiple(of: 2)
        do {
            try await client.withSession(holder: "bench/\(number)", for: Self.duration) { session in
                try await session.claimAll((0..<Self.leasesPerClient).map { Lease("many-\(number)-\($0)") })
                run.ready.withLock { $0 += 1 }
                try await run.wait { $0 == .holding || !isStopped && $0 == .halfStopped }
                if isStopped {
                    await client.close()
                } else if session.held.contains(where: { !$0.isSafe }) {
                    run.lost.withLock { $0 += 1 }
                }
            }
        } catch {
            if !isStopped { run.lost.withLock { $0 += 1 } }
        }
        await client.close()
    }

    /// Returns the log entries per second, and the processor time and memory of each controller.
    private static func costs(of cluster: LocalCluster) async throws -> [Figure] {
        func entries() async throws -> Double {
            try await cluster.metrics(of: 1).sum(of: "holdfast_raft_commit_index") ?? 0
        }
        let (firstEntry, before) = (try await entries(), try await cluster.usage())
        try await Task.sleep(for: Self.measuredTime, clock: .continuous)
        let (lastEntry, after) = (try await entries(), try await cluster.usage())
        let seconds = Self.measuredTime / .seconds(1)
        let processorTimes = after.map { id, usage in
            100 * (usage.cpuSeconds - (before[id]?.cpuSeconds ?? 0)) / seconds
        }
        return [
            Figure("session.600k-entries", unit: "1/s", [(lastEntry - firstEntry) / seconds]),
            Figure("session.600k-core", unit: "%", processorTimes),
            Figure("session.600k-memory", unit: "MB", after.values.map { Double($0.residentBytes) / 1e6 }),
        ]
    }

    /// Stops half of the clients. Returns how long after the limit of their sessions all their leases were free.
    private static func timeToExpire(_ cluster: LocalCluster, _ run: Run) async throws -> Figure {
        run.phase.withLock { $0 = .halfStopped }
        let stopped = ContinuousClock.now
        let remaining = Double(Self.clients / 2 * (Self.leasesPerClient + 1))
        while try await cluster.metrics(of: 1).sum(of: "holdfast_leases") ?? 0 > remaining {
            try await Task.sleep(for: .milliseconds(50), clock: .continuous)
        }
        return Figure("session.expiry", unit: "ms", [(ContinuousClock.now - stopped - Self.duration).inMilliseconds])
    }
}
