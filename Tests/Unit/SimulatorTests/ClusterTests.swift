import HoldfastSimulator
import HoldfastTestSupport
import Testing

/// Short simulations. `make test ONLY=simulate` runs many longer ones with a release build.
@Suite struct ClusterTests {
    @Test("a cluster keeps all guarantees during random faults, and the same seed gives the same run")
    func guarantees() {
        let options = SimulationOptions(seed: 11, controllers: 3, virtualSeconds: 16)
        let report = Simulation.run(options)
        #expect(report.violation == nil)
        #expect(report.totals[.elections] > 0 && report.totals[.applied] > 20)
        let repeated = Simulation.run(options)
        #expect(repeated.fingerprint == report.fingerprint && repeated.totals == report.totals)
    }

    @Test("the guarantees hold for the client library")
    func programs() {
        let options = SimulationOptions(seed: firstSeed, controllers: 3, virtualSeconds: 30, runsPrograms: true)
        #expect(Simulation.run(options).violation == nil)
    }

    @Test(
        "the guarantees hold with each seed that has failed in the past",
        arguments: [
            // Another extension of the same lease covers the copy of an expired one.
            SimulationOptions(seed: 6_191, virtualSeconds: 14),
            // A program is frozen between its claim and the grant.
            SimulationOptions(seed: 479_493_151, virtualSeconds: 60, runsPrograms: true),
            // A program is cancelled after a short grant, while the cluster refuses to resolve.
            SimulationOptions(seed: 3_582_272_001, virtualSeconds: 60, runsPrograms: true),
            // The same happens to a program that has not seen the grant.
            SimulationOptions(seed: 1_857_673_532, virtualSeconds: 60, runsPrograms: true),
        ]
    )
    func onceFailed(options: SimulationOptions) {
        #expect(Simulation.run(options).violation == nil)
    }
}
