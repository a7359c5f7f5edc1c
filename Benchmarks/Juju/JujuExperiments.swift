import HoldfastLoadReport

/// The experiments from Juju's publications in which three units (instances of an application) compete for the lease
/// that makes one of them the application's leader. Juju calls this lease a leadership.
///
/// Each unit has its own connection, and calls Juju's API methods. A unit claims the leadership for 5 s, and renews it
/// 4.5 s after each grant.
enum JujuExperiment: String, Sendable, CaseIterable {
    case hundredByForty, steps, blocks

    var title: String {
        switch self {
        case .hundredByForty: "4,000 leaderships, 12,000 units"
        case .steps: "Steps of 2,000, 4,000 and 8,000 leaderships"
        case .blocks: "Steps of 100, 4,000, 8,000 and 12,100 leaderships"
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
        case .blocks: "The last step caused rejections at first."
        }
    }

    /// The experiment adds load in steps. These are the total numbers of leases that units compete for after each step.
    private var totals: [Int] {
        switch self {
        case .hundredByForty: [4_000]
        case .steps: [2_000, 4_000, 8_000]
        case .blocks: [100, 4_000, 8_000, 12_100]
        }
    }

    /// Runs the experiment, and returns one result for each step of the load. Each step starts another `leaseclaimer`
    /// process, and `stepSeconds` begin to count when the clients of that process have connected. All processes run
    /// until the last step ends.
    ///
    /// - Parameter divisor: the number of leases is divided by this value, to get a smaller experiment.
    func run(stepSeconds: Int, divisor: Int, on cluster: LocalCluster, _ children: ChildProcesses) async throws
        -> [LoadResult]
    {
        var loads: [LoadProcess] = []
        for (previous, total) in zip([0] + self.totals, self.totals) {
            // The clients start one after the other during the ramp-up time. Choose a ramp-up time that is a multiple
            // of the time between two renewals (4.5 s), so that the renewals arrive at an even rate.
            let times = "--claim-time 5s --renewtime 4.5s --ramp-up \(stepSeconds < 30 ? "4.5s" : "18s")"
            // Use the administrator's configuration, because its account token lets every simulated Juju unit log in.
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
