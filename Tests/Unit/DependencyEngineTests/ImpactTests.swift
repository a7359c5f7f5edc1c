import DependencyEngine
import DependencyEngineTesting
import FoundationEssentials
import Testing

@testable import DependencyEngineTools

@Suite struct ImpactTests {
    /// Seven running manifolds: `raft` needs `disk`, `leader` needs `raft`, and `clock` and `forwarder` need `leader`.
    /// `api` has only deferred inputs, so it continues to run when `raft` restarts.
    private func runningGraph() throws -> MachineRig {
        var rig = try MachineRig([
            declare("disk"), declare("raft", needs: ["disk"], deferred: ["api"]), declare("leader", needs: ["raft"]),
            declare("forwarder", needs: ["leader", "raft"]), declare("clock", needs: ["leader"]),
            declare("api", deferred: ["raft", "forwarder"]), declare("other"),
        ])
        for (name, delay) in [("disk", 1), ("raft", 20), ("leader", 5), ("clock", 2), ("forwarder", 3)] {
            rig.advance(.milliseconds(delay))
            rig.started(name)
        }
        rig.started("api", "other")
        return rig
    }

    private func names(_ waves: [[Impact.Step]]) -> [[String]] { waves.map { $0.map(\.name) } }

    @Test("an impact lists stops with dependents first, starts with inputs first, and handles that become empty")
    func order() throws {
        let rig = try self.runningGraph()
        let impact = rig.impact(of: "raft")
        #expect(impact.state == .ready)
        #expect(self.names(impact.stops) == [["clock", "forwarder"], ["leader"], ["raft"]])
        #expect(self.names(impact.starts) == [["raft"], ["leader"], ["clock", "forwarder"]])
        #expect(impact.interruptedInputs.map { "\($0.name) of \($0.provider)" } == ["api of forwarder", "api of raft"])
    }

    @Test("an impact matches the stops and starts of an actual bounce")
    func truth() throws {
        var rig = try self.runningGraph()
        let impact = rig.impact(of: "raft")
        _ = rig.take()
        rig.send(.request(.bounce, rig.id("raft")))
        for wave in impact.stops {
            let asked = rig.take().filter { $0.hasPrefix("stop ") }
            #expect(asked.sorted() == wave.map { "stop \($0.name)" })
            for step in wave { rig.ended(step.name) }
        }
        for wave in impact.starts {
            let begun = rig.take().filter { $0.hasPrefix("start ") }
            #expect(begun.sorted() == wave.map { "start \($0.name)" })
            for step in wave { rig.started(step.name) }
        }
        #expect(rig.take().filter { $0.hasPrefix("start") || $0.hasPrefix("stop") } == [])
    }

    @Test("the gap is the longest path of measured durations, and a lower bound if some are unknown")
    func gap() throws {
        var rig = try self.runningGraph()
        let least = rig.impact(of: "raft")
        // The gap is the time from the restart of `raft` until all manifolds are ready again. `raft` takes 20 ms to
        // start, then `leader` takes 5 ms, and then `forwarder` takes 5 ms. `clock` starts at the same time as
        // `forwarder` and takes only 2 ms.
        #expect(least.gapInMilliseconds == 30)
        #expect(least.ownGapInMilliseconds == 20)
        #expect(least.isLowerBound)
        #expect(least.stops.joined().allSatisfy { $0.measuredInMilliseconds == nil })
        rig.send(.request(.bounce, rig.id("raft")))
        for names in [["clock", "forwarder"], ["leader"], ["raft"]] {
            rig.advance(.milliseconds(10))
            for name in names { rig.ended(name) }
        }
        for names in [["raft"], ["leader"], ["forwarder", "clock"]] {
            rig.advance(.milliseconds(1))
            for name in names { rig.started(name) }
        }
        let now = rig.impact(of: "raft")
        #expect(now.gapInMilliseconds == 33)
        #expect(now.ownGapInMilliseconds == 31)
        #expect(!now.isLowerBound)
        #expect(
            now.text == """
                a bounce of raft stops 4 and starts 4; all ready again after about 33 ms, raft after 31 ms
                stop 1: clock (10 ms), forwarder (10 ms)
                stop 2: leader (10 ms)
                stop 3: raft (10 ms)
                start 1: raft (1 ms)
                start 2: leader (1 ms)
                start 3: clock (1 ms), forwarder (1 ms)
                continue to run, with an empty handle meanwhile: api (forwarder, raft)
                """
        )
    }

    @Test("an impact does not change the engine")
    func pure() throws {
        var rig = try self.runningGraph()
        let before = rig.report
        _ = rig.impact(of: "disk")
        #expect(rig.report == before)
        rig.send(.timer(rig.now))
        #expect(rig.take().filter { $0.hasPrefix("stop") } == [])
    }

    @Test("an impact includes manifolds that wait for the restarted one, but not parked ones")
    func waiting() throws {
        var rig = try self.runningGraph()
        rig.send(.request(.park, rig.id("leader")))
        rig.ended("forwarder", "clock")
        rig.ended("leader")
        let raft = rig.impact(of: "raft")
        #expect(self.names(raft.stops) == [["raft"]])
        #expect(self.names(raft.starts) == [["raft"]])
        rig.failed("raft")
        let failed = rig.impact(of: "raft")
        #expect(failed.stops.isEmpty)
        #expect(self.names(failed.starts) == [["raft"]])
        #expect(failed.state == .backingOff)
        #expect(failed.text.hasPrefix("raft is backing-off: a bounce stops nothing and starts 1; all ready"))
        let leader = rig.impact(of: "leader")
        #expect(leader.starts.isEmpty)
        #expect(leader.gapInMilliseconds == nil)
    }

    @Test("the duration of a start includes the time until the worker signals its readiness")
    func signalled() throws {
        var rig = try MachineRig([declare("flag", readiness: .signalled), declare("user", needs: ["flag"])])
        rig.started("flag")
        rig.advance(.milliseconds(300))
        rig.signalReady("flag")
        rig.advance(.milliseconds(1))
        rig.started("user")
        #expect(rig.impact(of: "flag").gapInMilliseconds == 301)
    }

    @Test("an impact has kebab-case keys and can be decoded")
    func coding() throws {
        let rig = try self.runningGraph()
        let impact = rig.impact(of: "leader")
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        let data = try encoder.encode(impact)
        #expect(try JSONDecoder().decode(Impact.self, from: data) == impact)
        #expect(
            String(decoding: data, as: UTF8.self)
                == #"{"emptied":[{"kind":"deferred","name":"api","provider":"forwarder"}],"gap-ms":10,"#
                + #""least":true,"name":"leader","own-gap-ms":5,"#
                + #""starts":[[{"measured-ms":5,"name":"leader"}],"#
                + #"[{"measured-ms":2,"name":"clock"},{"measured-ms":5,"name":"forwarder"}]],"state":"ready","#
                + #""stops":[[{"name":"clock"},{"name":"forwarder"}],[{"name":"leader"}]]}"#
        )
    }

    @Test("an impact is available only for installed manifolds")
    func engine() async throws {
        try await withManualEngine(recordingChain(Journal())) { engine, _ in
            try await engine.runner.settled()
            let impact = try await engine.impact("b")
            #expect(self.names(impact.stops) == [["c"], ["b"]])
            await #expect(throws: EngineError.self) { try await engine.impact("nobody") }
        }
    }
}
