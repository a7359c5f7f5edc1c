import HoldfastSimulator
import Testing

@Suite struct ClusterTests {
    @Test(
        "a cluster keeps all guarantees during random faults and recovers afterwards",
        arguments: [1, 3, 5],
        1...4 as ClosedRange<UInt64>
    )
    func promises(controllers: Int, seed: UInt64) {
        let report = Simulation.run(SimulationOptions(seed: seed, controllers: controllers, virtualSeconds: 24))
        #expect(
            report.violation == nil,
            "repeat: swift run holdfast-simulate --seed \(seed) --controllers \(controllers) --virtual-seconds 24"
        )
        #expect(report.totals[.elections] > 0)
        #expect(report.totals[.applied] > 20)
    }

    @Test("the guarantees hold for the client library, and during changes of the members", arguments: [true, false])
    func programsAndMembers(runsPrograms: Bool) {
        var options = SimulationOptions(seed: 1, controllers: 3, virtualSeconds: 30, runsPrograms: runsPrograms)
        options.changesMembers = !runsPrograms
        #expect(Simulation.run(options).violation == nil)
    }

    @Test("a cluster without faults has one election and no unknown outcomes")
    func calm() {
        let report = Simulation.run(SimulationOptions(seed: 7, controllers: 3, virtualSeconds: 20, isCalm: true))
        #expect(report.violation == nil)
        #expect(report.totals[.elections] == 1)
        #expect(report.totals[.unknown] == 0)
        #expect(report.totals[.crashes] == 0)
    }

    @Test("two runs with the same seed have the same result")
    func repeatable() {
        let options = SimulationOptions(seed: 11, controllers: 3, virtualSeconds: 16)
        let first = Simulation.run(options)
        let second = Simulation.run(options)
        #expect(first.fingerprint == second.fingerprint)
        #expect(first.totals == second.totals)
        let other = Simulation.run(SimulationOptions(seed: 12, controllers: 3, virtualSeconds: 16))
        #expect(first.fingerprint != other.fingerprint)
        #expect(first.violation == nil && other.violation == nil)
    }

    @Test(
        "a cluster with slow disks or links elects a leader and keeps it",
        arguments: [Slowness(write: 1_000), Slowness(link: 300)],
        1...3 as ClosedRange<UInt64>
    )
    func slow(slowness: Slowness, seed: UInt64) {
        var options = SimulationOptions(seed: seed, controllers: 3, virtualSeconds: 40, isCalm: true)
        options.slowness = slowness
        let report = Simulation.run(options)
        #expect(report.violation == nil)
        #expect(report.totals[.elections] == 1 && report.totals[.commits] > 25)
    }
}
