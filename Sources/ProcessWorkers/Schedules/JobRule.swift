import HoldfastUtilities

/// What one agent remembers about a scheduled job, also across reloads.
package struct JobMemory: Sendable {
    package enum Stored: Equatable, Sendable {
        case unknown, damaged
        case missing(since: UnixSeconds)
        case valid(JobRecord)
    }

    package private(set) var stored: Stored = .unknown
    /// The latest time that was seen in the record. It protects against a record that is restored or deleted.
    private(set) var latestTime: UnixSeconds = 0
    /// The id of this agent's next run.
    private(set) var nextID: Int
    /// This agent's latest run. It counts as interrupted until it has another result.
    package var ownRun: JobRecord.Run?

    package init(firstID: Int) { self.nextID = firstID }

    package var record: JobRecord? { if case .valid(let record) = self.stored { record } else { nil } }

    /// Notes the result of a read or of a confirmed write.
    package mutating func see(_ text: String?, now: UnixSeconds) {
        if let text {
            self.stored = JobRecord(text: text).map { .valid($0) } ?? .damaged
        } else if case .missing(let since) = self.stored {
            self.stored = .missing(since: min(since, now))
        } else {
            self.stored = .missing(since: now)
        }
        // A time from a wrong clock must not block this agent after the record was repaired.
        self.latestTime = [self.latestTime, self.record?.time ?? 0].filter { $0 <= now + JobRule.mostAhead }.max() ?? 0
    }

    /// Call this before the process of `JobRule.Step.run` starts, so that the rule never returns that run again.
    package mutating func begin(_ run: JobRecord.Run) {
        (self.ownRun, self.nextID) = (run, self.nextID + 1)
        self.ownRun?.result = JobRecord.Run.interrupted
    }
}

/// Decides when a scheduled job runs. This is a value without side effects.
///
/// A host writes and runs only under the job's lease, and each write replaces the version that the host has read. A run
/// begins only after the record names it, so no time runs twice.
package struct JobRule: Sendable {
    package enum Step: Equatable, Sendable {
        /// Nothing is due before the next scheduled time.
        case wait
        /// This host runs nothing for this reason.
        case blocked(String)
        /// Writes the result of this agent's own run, which needs no lease.
        case report(JobRecord)
        case write(JobRecord)
        case run(JobRecord.Run)
    }

    /// How far the record may be ahead of this host's clock, in seconds.
    static let mostAhead: Int = 3_600

    package let schedule: CronSchedule
    package let zone: LocalZone
    /// Whether other hosts use the same record.
    let isShared: Bool
    private let host: String
    /// When this agent has read this schedule for the first time.
    private let loadedAt: UnixSeconds
    /// The schedule as the record names it. A record has limited space.
    private let title: String

    package init(schedule: CronSchedule, zone: LocalZone, isShared: Bool, host: String, loadedAt: UnixSeconds) {
        (self.schedule, self.zone, self.isShared, self.host, self.loadedAt) = (schedule, zone, isShared, host, loadedAt)
        var hash: StableHash = .init()
        Array(schedule.text.utf8).withUnsafeBytes { hash.combine(bytes: $0) }
        self.title = schedule.text.utf8.count <= 64 ? schedule.text : String(hash.value, radix: 16)
    }

    /// Returns what to do next, after `JobMemory.see`. Never call this while this agent runs the job.
    ///
    /// - Parameter isRequested: whether an operator has asked for a run now.
    package func step(_ memory: JobMemory, isRequested: Bool, now: UnixSeconds) -> Step {
        if let record: JobRecord = memory.record {
            if let run: JobRecord.Run = record.running, run.id == memory.nextID { return .run(run) }
            // Another host may have recorded the run as interrupted while this one could not write its result.
            if let own: JobRecord.Run = memory.ownRun, record.last != own,
                record.running?.id == own.id || record.last?.id == own.id
            {
                return .report(record.ending(own))
            }
        }
        let obstacle: String? = self.obstacle(memory, now: now)
        if let obstacle, !isRequested { return .blocked(obstacle) }
        var record: JobRecord = memory.record ?? JobRecord(schedule: "", zone: "", time: 0)
        if var run: JobRecord.Run = record.running {
            run.result = JobRecord.Run.interrupted
            return .write(record.ending(run))
        }
        // It is unknown whether the times have run that have passed since the record was last seen.
        if case .missing(let since) = memory.stored, memory.latestTime > 0,
            let time: UnixSeconds = self.schedule.latest(after: memory.latestTime, upTo: since, in: self.zone)
        {
            record.last = .init(id: 0, host: self.host, time: time, result: "lost record")
        }
        // Hosts with different schedules must not keep replacing each other's, so only a later time is worth a write.
        let start: UnixSeconds = obstacle == nil ? self.start(memory, now: now) : max(now, memory.latestTime)
        let isNew: Bool = !self.describes(record) && start > record.time
        let due: UnixSeconds? = self.schedule.latest(after: start, upTo: now, in: self.zone)
        guard due != nil || isRequested || isNew else { return .wait }
        (record.schedule, record.zone, record.time) = (self.title, self.zone.name, due ?? start)
        if due != nil || isRequested { record.running = .init(id: memory.nextID, host: self.host, time: due ?? now) }
        return .write(record)
    }

    /// Says why this host must not use the record.
    func obstacle(_ memory: JobMemory, now: UnixSeconds) -> String? {
        let remedy: String = "'start' runs the job now, and replaces the record"
        if memory.stored == .damaged { return "its record is damaged: \(remedy)" }
        guard let record: JobRecord = memory.record else { return nil }
        if self.isShared, record.zone != self.zone.name {
            return
                "its record has the time zone \(record.zone), but this host has \(self.zone.name): give all agents the same TZ. For a new zone, \(remedy)"
        }
        return record.time > now + Self.mostAhead
            ? "its record is over an hour ahead: check the clocks. Then \(remedy)" : nil
    }

    /// The first scheduled time that has not begun, as far as this host knows. It is in the past if the job is overdue.
    func nextTime(_ memory: JobMemory, now: UnixSeconds) -> UnixSeconds? {
        let isUsable: Bool = memory.record != nil && self.obstacle(memory, now: now) == nil
        let start: UnixSeconds =
            isUsable ? self.start(memory, now: now) : max(memory.latestTime, min(self.loadedAt, now))
        return self.schedule.next(after: start, in: self.zone)
    }

    private func describes(_ record: JobRecord) -> Bool {
        record.schedule == self.title && record.zone == self.zone.name
    }

    /// Only the scheduled times after this one can be due.
    private func start(_ memory: JobMemory, now: UnixSeconds) -> UnixSeconds {
        switch memory.stored {
        case .valid(let record):
            max(memory.latestTime, record.time, self.describes(record) ? 0 : min(self.loadedAt, now))
        case .missing(let since): max(memory.latestTime, since)
        case .unknown, .damaged: now
        }
    }
}
