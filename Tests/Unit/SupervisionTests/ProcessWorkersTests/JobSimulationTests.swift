import HoldfastTestSupport
import HoldfastUtilities
import ProcessWorkers
import Testing

/// Three hosts follow `JobRule` as `ScheduledWorker` does, with a lease and a store that fail. Times are in seconds.
private struct JobSimulation {
    static let start = 1_800_000_000
    static let period = 600
    static let leaseTime = 30

    struct Host {
        let skew: Int
        var rule: JobRule
        var memory: JobMemory
        var nextStep = JobSimulation.start
        /// The end of a crash or a partition.
        var absentUntil = 0
        var run: (time: Int, end: Int)?
    }

    var random: SeededGenerator
    var now = Self.start
    var hosts: [Host] = []
    /// Each version of the record.
    var versions: [String] = []
    var lateWrites: [(time: Int, version: Int, text: String)] = []
    var lease: (holder: Int?, end: Int) = (nil, 0)
    var runCounts: [Int: Int] = [:]
    var overlapCount = 0
    /// The periods in which times may be missed or merged, because no host could run them.
    var excused: [ClosedRange<Int>] = []

    init(seed: UInt64) throws {
        self.random = SeededGenerator(seed: seed)
        for skew in [-30, 0, 30] {
            let rule = try self.rule("*/10 * * * *", skew: skew)
            self.hosts.append(Host(skew: skew, rule: rule, memory: JobMemory(firstID: self.number(0...1 << 50))))
        }
    }

    mutating func number(_ range: ClosedRange<Int>) -> Int { .random(in: range, using: &self.random) }
    mutating func happens(_ percent: Int) -> Bool { self.number(1...100) <= percent }

    func rule(_ text: String, skew: Int) throws -> JobRule {
        JobRule(
            schedule: try CronSchedule(text),
            zone: .utc,
            isShared: true,
            host: "\(skew)",
            loadedAt: self.now + skew
        )
    }

    mutating func run(times: Int) throws {
        var nextFault = Self.start + Self.period
        while self.now < Self.start + (times + 1) * Self.period {
            self.now = (self.hosts.map(\.nextStep) + self.lateWrites.map(\.time) + [nextFault]).min() ?? self.now
            for write in self.lateWrites where write.time <= self.now { self.write(write.text, over: write.version) }
            self.lateWrites.removeAll { $0.time <= self.now }
            if nextFault <= self.now {
                let end = try self.fault()
                // Most faults hit the moments at which the hosts work.
                nextFault = (end / Self.period + 2) * Self.period + self.number(-40...70)
            }
            for index in self.hosts.indices where self.hosts[index].nextStep <= self.now { self.step(index) }
        }
    }

    /// Returns when the fault ends.
    mutating func fault() throws -> Int {
        let (kind, end) = (self.number(1...20), self.now + self.number(1...900))
        let index = self.happens(70) ? self.lease.holder ?? self.number(0...2) : self.number(0...2)
        switch kind {
        case 1...6: try self.crash(index, until: end)
        case 7...13: self.disconnect(index, until: end)
        case 14...18: self.stopRun(index, at: self.now)
        case 19:
            // The new schedule has the same times, but counts as changed.
            self.stopRun(index, at: self.now)
            let text = self.happens(50) ? "0-50/10 * * * *" : "*/10 * * * *"
            self.hosts[index].rule = try self.rule(text, skew: self.hosts[index].skew)
            self.excused.append(self.now - 120...self.now + 60)
        default:
            for index in self.hosts.indices { try self.crash(index, until: end + Self.period) }
            self.excused.append(self.now - 120...end + Self.period + 60)
            return end + Self.period
        }
        return end
    }

    mutating func crash(_ index: Int, until end: Int) throws {
        self.disconnect(index, until: end)
        self.hosts[index].run = nil
        self.hosts[index].memory = JobMemory(firstID: self.number(0...1 << 50))
        self.hosts[index].nextStep = end
    }

    mutating func disconnect(_ index: Int, until end: Int) {
        self.hosts[index].absentUntil = end
        guard self.lease.holder == index, self.lease.end > self.now + Self.leaseTime else { return }
        self.lease.end = self.now + Self.leaseTime
        self.stopRun(index, at: self.lease.end - 1)
    }

    mutating func stopRun(_ index: Int, at time: Int) {
        if self.hosts[index].run.map({ $0.end > time }) != false { self.hosts[index].nextStep = time }
    }

    mutating func write(_ text: String, over version: Int) {
        if version == self.versions.count { self.versions.append(text) }
    }

    mutating func step(_ index: Int) {
        var host = self.hosts[index]
        defer { self.hosts[index] = host }
        if let run = host.run.take(), run.end <= self.now { host.memory.ownRun?.result = JobRecord.Run.succeeded }
        host.nextStep = self.now + self.number(0...2)
        guard host.absentUntil <= self.now else { return host.nextStep = host.absentUntil }
        let version = self.happens(5) ? max(self.versions.count - self.number(1...4), 1) : self.versions.count
        let (text, local) = (self.versions.prefix(version).last, self.now + host.skew)
        host.memory.see(text, now: local)
        let hasLease = self.lease.holder == index && self.lease.end > self.now + 1
        switch host.rule.step(host.memory, isRequested: false, now: local) {
        case .wait, .blocked:
            if hasLease { self.lease = (nil, 0) }
            host.nextStep = (host.rule.schedule.next(after: local, in: .utc) ?? 0) - host.skew
        case .report(let record): self.send(record, over: version)
        case _ where !hasLease:
            if self.lease.end <= self.now { self.lease = (index, .max) } else { host.nextStep = self.now + 10 }
        case .write(let record): self.send(record, over: version)
        case .run(let run):
            host.memory.begin(run)
            self.runCounts[run.time, default: 0] += 1
            self.overlapCount += self.hosts.indices.count { $0 != index && self.hosts[$0].run != nil }
            let end = self.now + (self.happens(1) ? self.number(600...2_000) : self.number(0...60))
            if end > self.now + 60 { self.excused.append(self.now + 61...end + 120) }
            (host.run, host.nextStep) = ((run.time, end), self.lease.end == .max ? end : min(end, self.lease.end - 1))
        }
    }

    /// The host reads again after each write, so a lost answer is like a write that is late, or never arrives.
    mutating func send(_ record: JobRecord, over version: Int) {
        guard self.happens(10) else { return self.write(record.text, over: version) }
        if self.happens(70) { self.lateWrites.append((self.now + self.number(1...120), version, record.text)) }
    }
}

@Suite struct JobSimulationTests {
    @Test(
        "in 10,000 times with faults, no time runs twice, no runs overlap, and each one runs or is shown as interrupted"
    )
    func faults() throws {
        var simulation = try JobSimulation(seed: firstSeed)
        try simulation.run(times: 10_000)
        #expect(simulation.runCounts.filter { $0.value > 1 } == [:])
        #expect(simulation.overlapCount == 0)

        let results = simulation.versions.compactMap { JobRecord(text: $0)?.last }
        let interrupted = Set(results.filter { $0.result == JobRecord.Run.interrupted }.map(\.time))
        let times = (1...10_000).map { JobSimulation.start + $0 * JobSimulation.period }
        let missed = times.filter { simulation.runCounts[$0] == nil && !interrupted.contains($0) }
        #expect(missed.filter { time in !simulation.excused.contains { $0.contains(time) } } == [])
        #expect(Set(simulation.runCounts.keys).subtracting(results.map(\.time)).filter { $0 < times[9_990] } == [])
        #expect(
            missed.count < 1_000 && interrupted.count > 200,
            "\(missed.count) missed, \(interrupted.count) interrupted"
        )
    }
}
