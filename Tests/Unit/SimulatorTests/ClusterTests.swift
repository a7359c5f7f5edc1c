import HoldfastSimulator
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
        let options = SimulationOptions(seed: 1, controllers: 3, virtualSeconds: 30, runsPrograms: true)
        #expect(Simulation.run(options).violation == nil)
    }
}
