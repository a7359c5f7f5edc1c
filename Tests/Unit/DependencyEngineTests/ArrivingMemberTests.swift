import Testing

@testable import DependencyEngine

@Suite struct ArrivingMemberTests {
    /// Starts a server that needs the group `routes`, with the member `old`.
    private func server() throws -> MachineRig {
        var rig = try MachineRig([declare("old", joins: ["routes"]), declare("server", collects: ["routes"])])
        rig.started("old")
        rig.started("server")
        _ = rig.take()
        return rig
    }

    private func route(_ name: String) -> Manifold { declare(name, joins: ["routes"]) }

    @Test(
        "a running user waits for the other new members, and then restarts once",
        arguments: ["ready", "failed", "removed"]
    )
    func waitsWhileRunning(outcome: String) throws {
        var rig = try self.server()
        try rig.install([self.route("a"), self.route("b")])
        rig.started("a")
        rig.advance(.seconds(4))
        #expect(rig.state("server") == .ready)
        switch outcome {
        case "ready": rig.started("b")
        case "failed": rig.failed("b")
        default: try rig.update(removing: ["b"])
        }
        #expect(rig.take().contains("stop server"))
        rig.ended("server")
        #expect(rig.state("server") == .starting)
    }

    @Test("a series of new members postpones the restart by at most five seconds, and does not delay the start")
    func series() throws {
        var rig = try self.server()
        try rig.install([self.route("m0")])
        for number in 1...6 {
            #expect(rig.state("server") == .ready)
            try rig.install([self.route("m\(number)")])
            rig.started("m\(number - 1)")
            rig.advance(.seconds(1))
        }
        rig.ended("server")
        #expect(rig.state("server") == .starting)
    }

    @Test("a restart waits for the members that the user had, but not for those that it has run without")
    func restart() throws {
        var rig = try self.server()
        try rig.install([self.route("slow")])
        rig.send(.request(.bounce, rig.id("old")))
        rig.ended("server", "old")
        rig.advance(.seconds(1))
        try rig.install([self.route("later")])
        #expect(rig.state("server") == .waiting)
        rig.started("old")
        #expect(rig.state("server") == .starting)
    }

    @Test("a user waits for a member that replaces one of its members")
    func replacement() throws {
        var rig = try self.server()
        try rig.update(removing: ["old"], installing: [self.route("old")])
        rig.advance(.seconds(1))
        rig.ended("server", "old")
        rig.advance(.seconds(1))
        #expect(rig.state("server") == .waiting)
    }
}
