import DependencyEngineTools
import Testing

@testable import DependencyEngine

/// Tests live inputs. When the provider of a live input restarts, the running worker receives the new output and does
/// not restart.
///
/// The settle window is the time for which the engine collects changes of inputs, so that several changes cause only
/// one delivery or restart.
@Suite struct MachineLiveTests {
    @Test("a new live input is delivered after the settle window, and causes no restart")
    func arrives() throws {
        var rig = try MachineRig([declare("b", live: ["a"])])
        rig.started("b")
        try rig.install([declare("a")])
        rig.started("a")
        #expect(!rig.machine.isSettled)
        _ = rig.take()
        rig.advance(.milliseconds(49))
        #expect(rig.take() == [])
        rig.advance(.milliseconds(1))
        #expect(rig.take() == ["deliver a 1 to b"])
        #expect(rig.node("b").generation == 1)
        #expect(rig.machine.isSettled)
    }

    @Test("a start waits for a live input that is about to be ready, but no longer than the settle window")
    func aboutToBeReady() throws {
        var rig = try MachineRig([declare("b", live: ["a"]), declare("a")])
        rig.started("a")
        #expect(rig.take() == ["start a", "publish a", "start b"])
        #expect(rig.node("b").delivered == [1])
        rig.advance(.seconds(1))
        #expect(rig.take() == [])

        rig = try MachineRig([declare("b", live: ["a"]), declare("a")])
        rig.advance(.milliseconds(50))
        #expect(rig.take() == ["start a", "start b"])
        #expect(rig.node("b").delivered == [0])
    }

    @Test("a user of a live input does not delay the stop of its provider, and is informed after the settle window")
    func goes() throws {
        var rig = try MachineRig([declare("a"), declare("b", live: ["a"])])
        rig.started("a")
        rig.started("b")
        #expect(rig.node("a").userCount == 0)
        _ = rig.take()
        rig.send(.request(.park, rig.id("a")))
        #expect(rig.take() == ["retract a", "stop a"])
        rig.ended("a")
        rig.advance(.milliseconds(50))
        #expect(rig.take() == ["deliver no a to b"])
        #expect(rig.state("b") == .ready)
    }

    @Test("several restarts of a provider within the settle window are delivered once")
    func bounces() throws {
        var rig = try MachineRig([declare("a"), declare("b", live: ["a"])])
        rig.started("a")
        rig.started("b")
        for _ in 0..<10 {
            rig.send(.request(.bounce, rig.id("a")))
            rig.ended("a")
            rig.started("a")
            rig.advance(.milliseconds(4))
        }
        _ = rig.take()
        rig.advance(.seconds(1))
        #expect(rig.take() == ["deliver a 11 to b"])
        #expect(rig.node("b").generation == 1)
    }

    @Test("a live input that is ready only briefly is not delivered")
    func flaps() throws {
        var rig = try MachineRig([declare("b", live: ["a"])])
        rig.started("b")
        try rig.install([declare("a", policy: .exact())])
        rig.started("a")
        rig.advance(.milliseconds(20))
        rig.failed("a")
        _ = rig.take()
        rig.advance(.milliseconds(500))
        #expect(rig.take() == [])
    }

    @Test("a stopping user receives no live inputs, and restarts with the current ones")
    func stopping() throws {
        var rig = try MachineRig([declare("a"), declare("b", live: ["a"])])
        rig.started("a")
        rig.started("b")
        rig.send(.request(.bounce, rig.id("a")))
        rig.ended("a")
        rig.started("a")
        rig.send(.request(.bounce, rig.id("b")))
        _ = rig.take()
        rig.advance(.seconds(1))
        #expect(rig.take() == [])
        rig.ended("b")
        #expect(rig.take() == ["start b"])
        #expect(rig.node("b").delivered == [2])
    }

    @Test("if an optional and a live input change together, the user restarts and the old instance receives nothing")
    func besideOptional() throws {
        var rig = try MachineRig([declare("b", optional: ["o"], live: ["a"])])
        rig.started("b")
        try rig.install([declare("a"), declare("o")])
        rig.started("a", "o")
        _ = rig.take()
        rig.advance(.milliseconds(50))
        #expect(rig.take() == ["retract b", "stop b"])
        rig.ended("b")
        #expect(rig.take() == ["start b"])
        #expect(rig.node("b").received == [1, 0])
        #expect(rig.node("b").delivered == [0, 1])
    }

    @Test("a cycle with live inputs is rejected, as with optional ones")
    func cycle() throws {
        let error = #expect(throws: InstallError.self) {
            _ = try MachineRig([declare("a", live: ["b"]), declare("b", needs: ["a"])])
        }
        guard case .cycle(let steps) = error else { return #expect(Bool(false), "\(String(describing: error))") }
        #expect(steps.map(\.name) == ["a", "b", "a"])
    }

    @Test("reports and drawings show live inputs")
    func answers() throws {
        let rig = try MachineRig([declare("b", live: ["a"])])
        let input = rig.report["b"]?.inputs.first
        #expect(input?.kind == .optional)
        #expect(input?.live == true)
        #expect(rig.graph(.dot).contains("\"a\" -> \"b\" [style=dotted, label=\"live\"];"))
        #expect(rig.graph(.mermaid).contains("m0 -->|live| m1"))
    }
}
