import Testing

@testable import DependencyEngine

/// Tests manifolds that require any one member of a group, as the dependents of a program with copies do.
@Suite struct MachineCopyTests {
    private func copy(_ number: Int) -> Manifold {
        declare("web/\(number)", joins: ["web"], policy: .exact()).with(\.isInterchangeable, true).with(
            \.isDefinedBySettings,
            true
        )
    }

    private func user(_ name: String, _ kind: InputKind = .required, isJob: Bool = false) -> Manifold {
        declare(name, readiness: isJob ? .signalled : .started, isJob: isJob).with(
            \.edges,
            [InputEdge(name: "web", kind: kind, valueType: Void.self, isGroup: true)]
        )
    }

    private func running(_ users: Manifold...) throws -> MachineRig {
        var rig = try MachineRig([self.copy(1), self.copy(2)] + users)
        rig.started("web/1", "web/2")
        for user in users { rig.started(user.name) }
        for user in users where user.isJob { rig.signalReady(user.name) }
        _ = rig.take()
        return rig
    }

    @Test("a dependent starts with the first ready copy, and never without a copy")
    func start() throws {
        var rig = try MachineRig([self.user("proxy")])
        #expect(rig.state("proxy") == .waiting)
        try rig.install([self.copy(1), self.copy(2)])
        #expect(rig.state("proxy") == .waiting)
        rig.started("web/2")
        #expect(rig.state("proxy") == .starting)
    }

    @Test("a dependent stops only with the last ready copy")
    func failures() throws {
        var rig = try self.running(
            self.user("proxy"),
            self.user("mail", .after),
            self.user("seed", isJob: true)
        )
        rig.failed("web/1")
        #expect(rig.state("proxy") == .ready)
        rig.failed("web/2")
        #expect([rig.state("proxy"), rig.state("mail"), rig.state("seed")] == [.stopping, .ready, .ready])
    }

    @Test("a dependent ends before the copies", arguments: [EngineMessage.parkPrefix("web"), .shutdown(.graceful)])
    func order(message: EngineMessage) throws {
        var rig = try self.running(self.user("proxy"))
        rig.send(message)
        #expect(rig.take().filter { $0.hasPrefix("stop") } == ["stop proxy"])
        rig.ended("proxy")
        #expect(rig.take().filter { $0.hasPrefix("stop") }.sorted() == ["stop web/1", "stop web/2"])
    }

    @Test("a reload leaves ready copies running, and their jobs run again after the last one was replaced")
    func reload() throws {
        var rig = try MachineRig([])
        func reload(needing inputs: [String]) throws -> GraphChanges {
            let copies = [1, 2].map { self.copy($0).with(\.edges, declare("x", needs: inputs).edges) }
            let seed = self.user("seed", isJob: true).with(\.settings, [DeclaredSetting(inputs)])
            let graph = Graph(copies + [declare("db"), self.user("proxy"), seed])
            let changes = rig.machine.apply(try rig.machine.plan(reloading: graph), now: rig.now)
            rig.advance(.zero)
            return changes
        }
        _ = try reload(needing: [])
        rig.started("db", "web/1", "web/2", "proxy", "seed")
        rig.signalReady("seed")
        _ = rig.take()
        #expect(try reload(needing: ["db"]).postponed == ["web/1", "web/2"])
        #expect(rig.take() == [])
        for (copy, rest) in [("web/1", ["web/2"]), ("web/2", [])] {
            #expect(rig.state("seed") == .ready)
            rig.send(.request(.bounce, [rig.id(copy)]))
            rig.ended(copy)
            rig.started(copy)
            #expect(try reload(needing: ["db"]).postponed == rest && rig.node(copy).inputs.count == 1)
        }
        #expect(rig.state("seed") == .stopping && rig.node("proxy").generation == 1)
    }

    @Test("adding and removing copies restarts nothing, and repeats no job")
    func scaling() throws {
        var rig = try self.running(self.user("proxy"), self.user("seed", isJob: true))
        try rig.install([self.copy(3)])
        rig.started("web/3")
        try rig.update(removing: ["web/2", "web/3"])
        rig.ended("web/2", "web/3")
        rig.advance(.seconds(10))
        #expect(rig.take().filter { !$0.contains("web/2") && !$0.contains("web/3") } == [])
    }
}
