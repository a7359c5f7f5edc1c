import HoldfastLoadReport

/// Juju's published experiments in which three units compete for each leadership.
///
/// The units use Juju's facade, each with its own connection. They claim 5 s, and renew their leadership 4.5 s after
/// each answer.
enum JujuExperiment: String, Sendable, CaseIterable {
    case hundredByForty, steps, blocks

    var title: String {
        switch self {
        case .hundredByForty: "4,000 leaderships, 12,000 units"
        case .steps: "Steps of 2,000, 4,000 and 8,000 leaderships"
        case .blocks: "Blocks of 100, 4,000, 8,000 and 12,100 leaderships"
        }
    }

    var resultOfJuju: String {
        switch self {
        case .hundredByForty: "The pubsub transport carried this load."
        case .steps:
            """
            With renewals after 4.9 s, pubsub stopped the lease manager in the second step. The API transport was stable \
            there, and timed out in the third.
            """
        case .blocks: "The last block caused rejections at first."
        }
    }

    /// The total number of leaderships after each step.
    private var totals: [Int] {
        switch self {
        case .hundredByForty: [4_000]
        case .steps: [2_000, 4_000, 8_000]
        case .blocks: [100, 4_000, 8_000, 12_100]
        }
    }

    /// Starts one `leaseclaimer` for each step, and returns their results. A step begins when its units have connected.
    /// All steps end at the same time.
    ///
    /// - Parameter divisor: divides the number of leaderships.
    func run(stepSeconds: Int, divisor: Int, on cluster: LocalCluster, _ children: ChildProcesses) async throws
        -> [LoadResult]
    {
        var loads: [LoadProcess] = []
        for (previous, total) in zip([0] + self.totals, self.totals) {
            // The ramp-up is a multiple of the time between renewals, so that the renewals arrive evenly.
            let times = "--claim-time 5s --renewtime 4.5s --ramp-up \(stepSeconds < 30 ? "4.5s" : "18s")"
            // An administrator's token is valid for every unit.
            let load = try await LoadProcess(
                "--leases \((total - previous) / divisor) --dials 8 \(times)",
                on: cluster,
                file: cluster.administratorFile,
                children
            )
            loads.append(load)
            try await load.waitForUnits()
            try await Task.sleep(for: .seconds(stepSeconds), clock: .continuous)
        }
        let results = try await LoadProcess.finishUnits(loads)
        guard results.allSatisfy({ $0.claimsGranted > 0 }) else { throw BenchmarkError("a step has no leaders") }
        return results
    }
}
