import Testing

@testable import DependencyEngine

@Suite struct MachineAbandonTests {
    private func abandoning(_ manifold: Manifold = declare("worker"), stuckFor: Duration? = nil) throws -> MachineRig {
        var rig = try MachineRig([manifold])
        rig.started("worker")
        rig.send(.fail(rig.id("worker"), MachineFailure(kind: .failed, message: "broken", stuckFor: stuckFor)))
        rig.advance(.seconds(stuckFor == nil ? 3_600 : 16))
        return rig
    }

    @Test("an abandoned worker is replaced only after its end, whatever an operator does", arguments: 0...2)
    func waits(request: Int) throws {
        var rig = try self.abandoning()
        if request == 2 {
            try rig.update(removing: ["worker"])
            try rig.install([declare("worker")])
        } else {
            rig.send(.request(request == 0 ? .bounce : .resume, rig.id("worker")))
        }
        #expect(rig.report["worker"]?.reason == "waits for its previous worker to stop; an abandoned worker still runs")
        #expect(rig.machine.isSettled && rig.node("worker").generation == 1)
        rig.ended("worker")
        #expect(rig.state("worker") == .starting)
    }

    @Test("a worker that has failed its liveness check is replaced while it runs")
    func stuck() throws {
        let rig = try self.abandoning(stuckFor: .seconds(30))
        #expect(rig.state("worker") == .starting && rig.node("worker").abandoned.count == 1)
    }

    @Test(
        "a controller ends instead of waiting for its own worker, but not for a plugin's",
        arguments: ["own", "plugin", "installed"]
    )
    func controller(kind: String) throws {
        let isPlugin = kind != "own"
        var configuration = EngineConfiguration(seed: 1)
        configuration.endsAfterAbandoning = true
        var rig = try MachineRig(running: false)
        rig.machine = EngineMachine(configuration: configuration)
        try rig.install([declare("worker").with(\.isQuarantinable, kind == "plugin")])
        if kind != "installed" { rig.machine.replacements.reloadedNames = ["worker"] }
        rig.send(.run)
        rig.started("worker")
        rig.send(.request(.bounce, rig.id("worker")))
        rig.advance(.seconds(15))
        #expect(rig.machine.state == (isPlugin ? .running : .stopped))
        #expect((rig.machine.fatalErrors.first?.cause as? any ExitStatusError)?.exitStatus == (isPlugin ? nil : 1))
    }
}
