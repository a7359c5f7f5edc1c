import DependencyEngineTesting
import FoundationEssentials
import Testing

@testable import DependencyEngine
@testable import DependencyEngineTools

@Suite(.timeLimit(.minutes(1))) struct TimelineTests {
    /// Four running manifolds: `raft` needs `disk`, and `leader` needs `raft`. Their starts took 10 ms (disk), 20 ms
    /// (raft), 5 ms (leader) and 1 ms (clock).
    private func started() throws -> MachineRig {
        var rig = try MachineRig([
            declare("disk", policy: .exact()), declare("raft", needs: ["disk"]), declare("leader", needs: ["raft"]),
            declare("clock"),
        ])
        for (name, delay) in [("clock", 1), ("disk", 9), ("raft", 20), ("leader", 5)] {
            rig.advance(.milliseconds(delay))
            rig.started(name)
        }
        return rig
    }

    private func bounced(_ rig: inout MachineRig) {
        rig.send(.request(.bounce, rig.id("disk")))
        for (name, delay) in [("leader", 2), ("raft", 3), ("disk", 4)] {
            rig.advance(.milliseconds(delay))
            rig.ended(name)
        }
        for (name, delay) in [("disk", 5), ("raft", 6), ("leader", 7)] {
            rig.advance(.milliseconds(delay))
            rig.started(name)
        }
    }

    private func words(_ chain: Timeline.Chain?) -> [String] {
        chain?.steps.map { "\($0.name) \($0.state.rawValue) \($0.begin)-\($0.end)" } ?? []
    }

    @Test("a timeline contains the critical chain of the first start, and the slowest manifolds")
    func start() throws {
        var rig = try self.started()
        rig.advance(.seconds(3600))
        let timeline = rig.timeline
        #expect(timeline.startSettled == 35)
        #expect(
            self.words(timeline.start)
                == ["disk starting 0.0-10.0", "raft starting 10.0-30.0", "leader starting 30.0-35.0"]
        )
        #expect(timeline.blame.map(\.name) == ["raft", "disk", "leader", "clock"])
        #expect(timeline.blame.map(\.startTook) == [20, 10, 5, 1])
        #expect(timeline.bounce == nil)
        #expect(timeline.rows.map(\.name) == ["clock", "disk", "raft", "leader"])
    }

    @Test("the first start includes workers that signal their readiness soon, but not days later")
    func late() throws {
        var rig = try MachineRig([
            declare("disk"), declare("raft", needs: ["disk"], readiness: .signalled), declare("log", needs: ["raft"]),
            declare("leader", needs: ["raft"], readiness: .signalled),
        ])
        rig.advance(.milliseconds(10))
        rig.started("disk")
        rig.started("raft")
        rig.advance(.milliseconds(200))
        rig.signalReady("raft")
        rig.advance(.milliseconds(5))
        rig.started("log", "leader")
        rig.advance(.seconds(86_400))
        rig.signalReady("leader")
        let timeline = rig.timeline
        #expect(timeline.startSettled == 215)
        #expect(timeline.start?.steps.map(\.name) == ["disk", "raft", "log"])
        #expect(timeline.view(.start, mostLines: 9).title == "first start: 3 of 4 ready after 215 ms")
    }

    @Test("a timeline contains the critical chain of the last restart, from its cause")
    func restart() throws {
        var rig = try self.started()
        rig.advance(.milliseconds(65))
        self.bounced(&rig)
        let timeline = rig.timeline
        #expect(
            self.words(timeline.bounce) == [
                "leader stopping 100.0-102.0", "raft stopping 102.0-105.0", "disk stopping 105.0-109.0",
                "disk starting 109.0-114.0", "raft starting 114.0-120.0", "leader starting 120.0-127.0",
            ]
        )
        #expect(self.words(timeline.start).count == 3)
        let disk = try #require(timeline.rows.first { $0.name == "disk" })
        #expect(disk.spans.map(\.state) == [.starting, .ready, .stopping, .starting, .ready])
        #expect(disk.spans.last?.end == nil)
        #expect(disk.stopTook == 4)
    }

    @Test("a timeline shows failures and back-offs, and the critical chain begins with them")
    func failure() throws {
        var rig = try self.started()
        rig.failed("disk")
        rig.ended("leader")
        rig.ended("raft")
        rig.advance(.seconds(1))
        rig.started("disk")
        let timeline = rig.timeline
        let disk = try #require(timeline.rows.first { $0.name == "disk" })
        #expect(disk.marks == [Timeline.Mark(kind: .failed, at: 35)])
        #expect(disk.spans.map(\.state) == [.starting, .ready, .backingOff, .ready])
        #expect(self.words(timeline.bounce) == ["disk backing-off 35.0-1035.0", "disk starting 1035.0-1035.0"])
    }

    @Test("after an injected failure, the back-off is shown when the worker has ended")
    func injected() throws {
        var rig = try self.started()
        rig.send(.fail(rig.id("clock"), MachineFailure(Broken())))
        rig.advance(.milliseconds(3))
        rig.ended("clock")
        let clock = try #require(rig.timeline.rows.first { $0.name == "clock" })
        #expect(clock.spans.map(\.state) == [.starting, .ready, .stopping, .backingOff])
    }

    @Test("a timeline shows parked and finished manifolds")
    func others() throws {
        var rig = try self.started()
        rig.advance(.milliseconds(1))
        rig.send(.request(.park, rig.id("leader")))
        rig.advance(.milliseconds(1))
        rig.ended("leader")
        rig.advance(.milliseconds(1))
        rig.send(.request(.resume, rig.id("leader")))
        rig.advance(.milliseconds(1))
        rig.started("leader")
        rig.advance(.milliseconds(1))
        let rows = rig.timeline.rows
        #expect(
            rows.first { $0.name == "leader" }?.spans.map(\.state)
                == [.starting, .ready, .stopping, .parked, .starting, .ready]
        )
    }

    @Test("the history is limited, but always contains the first start")
    func bounded() throws {
        var rig = try self.started()
        for _ in 0..<2_000 {
            rig.advance(.seconds(1))
            rig.send(.request(.bounce, rig.id("clock")))
            rig.ended("clock")
            rig.started("clock")
        }
        #expect(rig.machine.history.transitions.count == TransitionHistory.capacity)
        let timeline = rig.timeline
        #expect(timeline.forgotten == 12 + 8_000 - TransitionHistory.capacity)
        #expect(self.words(timeline.start).count == 3)
        let view = timeline.view(.start, mostLines: 100)
        #expect(view.lines.map(\.row.name) == ["clock", "disk", "raft", "leader"])
        #expect(view.lines.first { $0.row.name == "raft" }?.bars.map(\.state) == [.starting, .ready])
        #expect(timeline.rows.first { $0.name == "raft" }?.spans.map(\.state) == [.ready])
        #expect(timeline.text.contains("older transitions are no longer stored"))
    }

    @Test("each window shows its part of the timeline")
    func windows() throws {
        var rig = try self.started()
        rig.advance(.seconds(7200))
        self.bounced(&rig)
        rig.advance(.seconds(60))
        let timeline = rig.timeline
        let start = timeline.view(.start, mostLines: 10)
        #expect(start.begin == 0 && start.end < 40)
        #expect(start.title == "first start: 4 of 4 ready after 35 ms")
        let bounce = timeline.view(.bounce, mostLines: 10)
        #expect(bounce.begin > 7_200_000 && bounce.end - bounce.begin < 40)
        #expect(bounce.title == "last restart: 27 ms, 1 m ago")
        let last = timeline.view(.last(.seconds(30)), mostLines: 10)
        #expect(last.lines.allSatisfy { $0.bars.map(\.state) == [.ready] })
        let whole = timeline.view(.whole, mostLines: 2)
        #expect(whole.lines.count == 2)
        #expect(whole.leftOut == 2)
        #expect(whole.end == timeline.now)
    }

    @Test("the picture and the text contain the critical chain, and names are escaped")
    func drawing() throws {
        var rig = try MachineRig([declare("<script>"), declare("b", needs: ["<script>"])])
        rig.advance(.milliseconds(4))
        rig.started("<script>")
        rig.advance(.milliseconds(2))
        rig.started("b")
        let timeline = rig.timeline
        #expect(timeline.svg == rig.timeline.svg)
        #expect(timeline.svg.contains("critical chain: &lt;script&gt; 4 ms → b 2 ms"))
        #expect(!timeline.svg.contains("<script"))
        #expect(timeline.svg.hasSuffix("</svg>\n"))
        #expect(
            timeline.text.hasPrefix("first start: 2 of 2 ready after 6 ms\ncritical chain: <script> 4 ms → b 2 ms\n")
        )
        #expect(timeline.text.contains("* b"))
        #expect((try MachineRig(running: false)).timeline.svg.contains("nothing to show here"))
    }

    @Test("a timeline has kebab-case keys and can be decoded")
    func coding() throws {
        var rig = try self.started()
        self.bounced(&rig)
        let timeline = rig.timeline
        let data = try JSONEncoder().encode(timeline)
        #expect(try JSONDecoder().decode(Timeline.self, from: data) == timeline)
        let text = String(decoding: data, as: UTF8.self)
        for key in ["begin-ms", "first-ready-ms", "start-settled-ms", "start-ms", "now-ms", "forgotten"] {
            #expect(text.contains("\"\(key)\":"))
        }
    }

    @Test(
        "an axis has a suitable number of ticks at round times",
        arguments: [0.05, 0.7, 3, 41.2, 99, 101, 950, 1_300, 4_999, 61_000, 359_000, 400_000, 7_500_000, 1e9, 1e10]
    )
    func ticks(length: Double) {
        let ticks = Timeline.ticks(length: length)
        #expect((4...12).contains(ticks.count), "\(ticks)")
        #expect(Set(ticks.map(\.durationText)).count == ticks.count, "\(ticks)")
        #expect(ticks.allSatisfy { $0 <= length })
    }

    @Test("a running engine returns its timeline")
    func engine() async throws {
        try await withManualEngine(recordingChain(Journal())) { engine, _ in
            try await engine.runner.settled()
            let timeline = await engine.timeline()
            #expect(timeline.rows.map(\.name) == ["a", "b", "c"])
            #expect(timeline.start?.steps.map(\.name) == ["a", "b", "c"])
        }
    }
}
