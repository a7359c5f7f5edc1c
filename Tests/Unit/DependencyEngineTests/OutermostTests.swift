import Testing

@testable import DependencyEngine

@Suite struct OutermostTests {
    private func rig() throws -> MachineRig {
        try MachineRig([declare("server"), declare("exporter", needs: ["client"]).outermost(), declare("client")])
    }

    @Test("an outermost worker and its inputs start first, and stop last")
    func order() throws {
        var rig = try self.rig()
        rig.started("client")
        #expect(rig.report["server"]?.reason == "waits a few seconds for the start of the outermost workers")
        rig.started("exporter", "server")
        _ = rig.take()
        rig.send(.shutdown(.graceful))
        #expect(rig.take() == ["drain server", "retract server", "stop server"])
        rig.ended("server")
        #expect(rig.take() == ["retract exporter", "stop exporter"])
        rig.ended("exporter", "client")
        #expect(rig.outcome == .completed)
    }

    @Test(
        "its failure holds up nobody and stops nobody, and a slow start only for five seconds",
        arguments: [false, true]
    )
    func failure(hangs: Bool) throws {
        var rig = try self.rig()
        rig.started("client")
        rig.advance(.milliseconds(4_999))
        #expect(rig.state("server") == .waiting)
        if hangs { rig.advance(.milliseconds(1)) } else { rig.failed("exporter") }
        rig.started("server")
        rig.advance(.seconds(2))
        rig.started("exporter")
        rig.failed("exporter")
        #expect(rig.state("server") == .ready)
    }
}
