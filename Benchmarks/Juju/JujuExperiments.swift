import HoldfastLoadReport

/// Juju's published experiments in which three units compete for each leadership.
///
/// The units use Juju's facade, each with its own connection. They claim 5 s, and renew their leadership 4.5 s after each answer.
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

    /// Starts one `leaseclaimer` for each step, and returns their results. They all end at the same time.
    ///
    /// - Parameter divisor: divides the number of leaderships.
    func run(stepSeconds: Int, divisor: Int, on cluster: LocalCluster, _ children: ChildProcesses) async throws
        -> [LoadResult]
    {
        var loads: [LoadProcess] = []
        for (step, (first, end)) in zip([0] + self.totals, self.totals).enumerated() {
            let units = (first / divisor..<end / divisor).flatMap { number in
                (0..<3).shuffled().map { "app\(number)/\($0)" }
            }
            let times = "--sleep \(step * stepSeconds)s --for \((self.totals.count - step) * stepSeconds)s"
            let arguments = "--claimtime 5s --renewtime 4.5s --dials 8 --quiet \(times) \(units.joined(separator: " "))"
            // An administrator's token is valid for every unit.
            loads.append(try await LoadProcess(arguments, on: cluster, file: cluster.administratorFile, children))
        }
        var results: [LoadResult] = []
        for load in loads { results.append(try await load.result()) }
        guard results.allSatisfy({ $0.claimsGranted > 0 }) else { throw BenchmarkError("a step has no leaders") }
        return results
    }
}
