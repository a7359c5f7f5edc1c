import ProcessWorkers
import Testing

@Suite struct JobRuleTests {
    private static let hour = 3_600
    private static let start = 20_000 * 86_400

    /// One agent without faults.
    private struct Agent {
        var rule: JobRule
        var memory = JobMemory(firstID: .random(in: 0..<1 << 52))

        init(_ schedule: String = "0 * * * *", zone: LocalZone = .utc, isShared: Bool = true, loadedAt: Int = 0) throws
        {
            self.rule = JobRule(
                schedule: try CronSchedule(schedule),
                zone: zone,
                isShared: isShared,
                host: "a",
                loadedAt: JobRuleTests.start + loadedAt
            )
        }

        /// Follows the rule at this many seconds after the start. Returns the times of the runs, or the obstacle.
        @discardableResult
        mutating func turn(_ text: inout String?, at seconds: Int, isRequested: Bool = false) -> [String] {
            var (runs, now) = ([String](), JobRuleTests.start + seconds)
            for _ in 1...10 {
                self.memory.see(text, now: now)
                switch self.rule.step(self.memory, isRequested: isRequested && runs.isEmpty, now: now) {
                case .wait: return runs
                case .blocked(let reason): return [String(reason.prefix { $0 != ":" })]
                case .write(let record), .report(let record): text = record.text
                case .run(let run):
                    self.memory.begin(run)
                    self.memory.ownRun?.result = JobRecord.Run.succeeded
                    runs.append("\(run.time - JobRuleTests.start)")
                }
            }
            return ["the rule does not end"]
        }
    }

    private let hour = Self.hour

    @Test("a new job does not run for earlier times, and missed times cause one run")
    func catchingUp() throws {
        var (agent, text) = (try Agent(), String?.none)
        #expect(agent.turn(&text, at: 0) == [] && agent.turn(&text, at: self.hour - 1) == [])
        #expect(agent.turn(&text, at: self.hour) == ["3600"] && agent.turn(&text, at: self.hour) == [])
        agent = try Agent(loadedAt: 10 * self.hour + 5)
        #expect(agent.turn(&text, at: 10 * self.hour + 5) == ["36000"])
    }

    @Test("a request runs the job now, and leaves the schedule as it is")
    func request() throws {
        var (agent, text) = (try Agent(), String?.none)
        #expect(agent.turn(&text, at: 5, isRequested: true) == ["5"])
        #expect(agent.turn(&text, at: self.hour + 1, isRequested: true) == ["3600"])
    }

    @Test("a changed schedule causes no run for earlier times, but catches up with later ones")
    func changedSchedule() throws {
        var (agent, text) = (try Agent(), String?.none)
        agent.turn(&text, at: 0)
        agent = try Agent("10 * * * *", loadedAt: 1_800)
        #expect(agent.turn(&text, at: 1_800) == [])
        agent = try Agent("10 * * * *", loadedAt: 5_000)
        #expect(agent.turn(&text, at: 5_000) == ["4200"])
    }

    @Test("hosts with different schedules do not keep each other from running")
    func differentSchedules() throws {
        var (old, new, text) = (try Agent(), try Agent("30 * * * *", loadedAt: 60), String?.none)
        old.turn(&text, at: 0)
        new.turn(&text, at: 60)
        #expect(
            new.turn(&text, at: 1_800) + old.turn(&text, at: 3_600) + new.turn(&text, at: 5_400) == [
                "1800", "3600", "5400",
            ]
        )
    }

    @Test("an agent that has seen a time does not run it after a restore or a deletion", arguments: [true, false])
    func restore(isDeleted: Bool) throws {
        var (first, second, text) = (try Agent(), try Agent(), String?.none)
        first.turn(&text, at: 0)
        let backup = isDeleted ? nil : text
        #expect(first.turn(&text, at: self.hour) + second.turn(&text, at: self.hour - 30) == ["3600"])
        text = backup
        #expect(second.turn(&text, at: self.hour - 20) + second.turn(&text, at: self.hour + 1) == [])
        #expect(second.turn(&text, at: 2 * self.hour) == ["7200"])
    }

    @Test(
        "a host with another zone runs nothing until a request, unless the record is its own",
        arguments: [true, false]
    )
    func zone(isShared: Bool) throws {
        var (agent, text) = (try Agent(isShared: isShared), String?.none)
        agent.turn(&text, at: 0)
        agent = try Agent(zone: LocalZone(name: "East") { _ in 1_800 }, isShared: isShared, loadedAt: 2_000)
        let obstacle = "its record has the time zone UTC, but this host has East"
        #expect(agent.turn(&text, at: 2_000) == (isShared ? [obstacle] : []))
        #expect(agent.turn(&text, at: 2_001, isRequested: true) + agent.turn(&text, at: 5_400) == ["2001", "5400"])
    }

    @Test("a time that is dropped because the record was deleted counts as a failure")
    func deletion() throws {
        var (agent, text) = (try Agent(), String?.none)
        agent.turn(&text, at: 0)
        text = nil
        #expect(agent.turn(&text, at: self.hour) == [])
        #expect(agent.memory.record?.last?.result == "lost record")
        #expect(agent.turn(&text, at: 2 * self.hour) == ["7200"])
    }

    @Test("a record from a wrong clock blocks all hosts, until a request on one of them replaces it")
    func ahead() throws {
        var (wrong, right, text) = (try Agent(), try Agent(), String?.none)
        right.turn(&text, at: 0)
        #expect(wrong.turn(&text, at: 3 * self.hour) == ["10800"])
        #expect(right.turn(&text, at: 2 * self.hour) == [])
        #expect(right.turn(&text, at: 2 * self.hour - 1) == ["its record is over an hour ahead"])
        #expect(right.turn(&text, at: 10, isRequested: true) == ["10"])
        #expect(wrong.turn(&text, at: self.hour) == ["3600"])
    }

    @Test(
        "a damaged record blocks the job until a request",
        arguments: ["", "{", #"{"schedule":"","zone":"","time":-1}"#]
    )
    func damaged(stored: String) throws {
        var (agent, text) = (try Agent(), Optional(stored))
        #expect(agent.turn(&text, at: 0) == ["its record is damaged"])
        #expect(agent.turn(&text, at: 1, isRequested: true) + agent.turn(&text, at: self.hour) == ["1", "3600"])
    }

    @Test("the largest record fits into a cluster")
    func size() throws {
        let (name, time) = (String(repeating: "x", count: 63), (1 << 37) - 1)
        let run = #"{"id":\#(1 << 53),"host":"\#(name)","time":\#(time),"result":"cannot start"}"#
        let record = JobRecord(
            text:
                #"{"schedule":"\#(name)x","zone":"\#(name.prefix(48))","time":\#(time),"running":\#(run),"last":\#(run),"success":\#(time)}"#
        )
        #expect(try #require(record).text.utf8.count <= 511)
    }
}
