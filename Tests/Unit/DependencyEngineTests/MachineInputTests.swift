import Testing

@testable import DependencyEngine

/// Tests optional and deferred inputs. A change of an optional input restarts the manifold that uses it, and a change
/// of a deferred input does not.
///
/// The settle window is the time for which the engine collects changes of inputs, so that several changes cause only
/// one restart.
@Suite struct MachineInputTests {
    @Test("an optional input that is not installed does not delay a start")
    func absent() throws {
        var rig = try MachineRig([declare("b", optional: ["a"])])
        #expect(rig.take() == ["start b"])
    }

    @Test("a start waits for an optional input that is about to be ready, but no longer than the settle window")
    func aboutToBeReady() throws {
        var rig = try MachineRig([declare("b", optional: ["a"]), declare("a")])
        #expect(rig.take() == ["start a"])
        rig.started("a")
        #expect(rig.take() == ["publish a", "start b"])
        #expect(rig.node("b").received == [1])

        rig = try MachineRig([declare("b", optional: ["a"]), declare("a")])
        rig.advance(.milliseconds(49))
        #expect(rig.take() == ["start a"])
        #expect(!rig.machine.isSettled)
        rig.advance(.milliseconds(1))
        #expect(rig.take() == ["start b"])
    }

    @Test("a start does not wait for an optional input that has failed")
    func failsBeforeReady() throws {
        var rig = try MachineRig([declare("b", optional: ["a", "o"]), declare("a"), declare("o")])
        rig.failed("a")
        #expect(rig.take() == ["start a", "start o"])
        rig.failed("o")
        #expect(rig.take() == ["start b"])
    }

    @Test("twenty optional inputs that become ready within 50 ms cause one restart, not twenty")
    func settles() throws {
        let names = (0..<20).map { "o\($0)" }
        var rig = try MachineRig([declare("leaf", optional: names), declare("after", needs: ["leaf"])])
        rig.started("leaf", "after")
        for name in names {
            try rig.install([declare(name)])
            rig.started(name)
            rig.advance(.milliseconds(2))
        }
        _ = rig.take()
        rig.advance(.milliseconds(50))
        #expect(rig.take() == ["retract after", "stop after"])
        rig.ended("after")
        rig.ended("leaf")
        rig.started("leaf", "after")
        rig.advance(.seconds(1))
        #expect(rig.node("leaf").generation == 2)
        #expect(rig.node("after").generation == 2)
        #expect(rig.node("leaf").received == Array(repeating: 1, count: 20))
    }

    @Test("a user of an optional input stops before it, and restarts without it")
    func goes() throws {
        var rig = try MachineRig([declare("a"), declare("b", optional: ["a"])])
        rig.started("a")
        rig.started("b")
        _ = rig.take()
        rig.send(.request(.park, rig.id("a")))
        #expect(rig.take() == ["retract b", "stop b"])
        rig.ended("b")
        #expect(rig.take() == ["retract a", "stop a", "start b"])
        rig.ended("a")
        rig.started("b")
        #expect(rig.node("b").received == [0])
        #expect(rig.state("b") == .ready)
    }

    @Test("an optional input that restarts quickly causes one restart of its user")
    func bounces() throws {
        var rig = try MachineRig([declare("a"), declare("b", optional: ["a"])])
        rig.started("a")
        rig.started("b")
        rig.send(.request(.bounce, rig.id("a")))
        rig.ended("b")
        rig.ended("a")
        rig.advance(.milliseconds(10))
        rig.started("a")
        rig.started("b")
        rig.advance(.seconds(1))
        #expect(rig.node("b").generation == 2)
        #expect(rig.node("b").received == [2])
    }

    @Test("an optional input that is ready only briefly causes no restart")
    func flaps() throws {
        var rig = try MachineRig([declare("b", optional: ["a"])])
        rig.started("b")
        try rig.install([declare("a", policy: .exact())])
        rig.started("a")
        rig.advance(.milliseconds(20))
        rig.failed("a")
        rig.advance(.milliseconds(500))
        #expect(rig.node("b").generation == 1)
        #expect(rig.state("b") == .ready)
    }

    @Test("deferred inputs do not affect the order of starts and cause no restart")
    func deferred() throws {
        var rig = try MachineRig([declare("a", deferred: ["b"]), declare("b", needs: ["a"])])
        rig.started("a")
        rig.started("b")
        #expect(rig.take() == ["start a", "publish a", "start b", "publish b"])
        rig.send(.request(.bounce, rig.id("b")))
        rig.ended("b")
        rig.started("b")
        #expect(rig.take() == ["retract b", "stop b", "start b", "publish b"])
        #expect(rig.node("a").generation == 1)
    }

    @Test("deferred handles keep their value until all dependents of a planned stop have ended")
    func retractedLate() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"]), declare("c", deferred: ["a"])])
        rig.started("a", "b", "c")
        _ = rig.take()
        rig.send(.request(.bounce, rig.id("a")))
        #expect(rig.take() == ["retract b", "stop b"])
        rig.ended("b")
        #expect(rig.take() == ["retract a", "stop a"])
    }

    /// Returns a chain of 50 optional inputs, in which only the first two workers have their inputs.
    private func startedChain() throws -> MachineRig {
        var rig = try MachineRig((0..<50).map { declare("w\($0)", optional: $0 == 0 ? [] : ["w\($0 - 1)"]) })
        rig.started("w0")
        rig.advance(.milliseconds(60))
        for number in (1..<50).reversed() { rig.started("w\(number)") }
        rig.advance(.milliseconds(50))
        return rig
    }

    /// Lets each worker stop at once and start in 200 ms, until nothing changes any more.
    private func settle(_ rig: inout MachineRig) {
        for _ in 0..<2_000 where !rig.machine.isSettled {
            for node in rig.machine.nodes where node.isStopRequested { rig.ended(node.name) }
            let starting = rig.machine.nodes.filter { $0.phase == .starting }.map(\.name)
            rig.advance(.milliseconds(200))
            for name in starting { rig.started(name) }
        }
    }

    @Test("each worker in a slow chain of optional inputs restarts only once")
    func slowChain() throws {
        var rig = try self.startedChain()
        self.settle(&rig)
        #expect(rig.machine.nodes.map(\.generation) == [1, 1] + Array(repeating: 2, count: 48))
        #expect(rig.machine.nodes.allSatisfy { $0.isReady && !$0.received.contains(0) })
    }

    @Test("the rest of a chain gets its optional inputs at once if the awaited restart does not happen")
    func brokenChain() throws {
        var rig = try self.startedChain()
        rig.send(.request(.park, rig.id("w2")))
        rig.ended("w2")
        rig.advance(.zero)
        #expect(rig.node("w3").generation == 1 && rig.node("w4").isStopping)
        self.settle(&rig)
        #expect(rig.machine.nodes[4...].allSatisfy { $0.generation == 2 && !$0.received.contains(0) })
    }

    @Test("a failed provider whose old user does not end keeps no worker from getting another optional input")
    func failedProvider() throws {
        var rig = try MachineRig([declare("b"), declare("slow", needs: ["b"]), declare("w", optional: ["a", "b"])])
        rig.started("b", "slow", "w")
        rig.ended("b", error: Verdict.bounce("again"))
        rig.ended("w")
        rig.advance(.milliseconds(50))
        rig.started("w")
        try rig.install([declare("a")])
        rig.started("a")
        rig.advance(.milliseconds(50))
        #expect(rig.node("slow").isStopping && rig.node("w").isStopping)
    }

    @Test("the explanation of a long chain is short, and has its root causes", arguments: [24, 25, 26, 2_000])
    func longExplanation(length: Int) throws {
        let chain = (1...length).map { declare("w\($0)", needs: ["w\($0 - 1)"], optional: $0 == 1 ? ["cache"] : []) }
        let rig = try MachineRig(chain + [declare("w0")])
        let explanation = rig.machine.explain(rig.id("w\(length)"), now: .zero)
        #expect(explanation.rootCauses.map(\.name) == ["w0", "cache"])
        #expect(explanation.rootCauses.map(\.kind) == [.required, .optional])
        #expect(Array(sequence(first: explanation, next: \.because.first)).count == min(length + 1, 26))
    }
}
