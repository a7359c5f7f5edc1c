import DependencyEngine
import HoldfastExternalPrograms
import HoldfastUtilities
import ProcessWorkers

/// The value of the key `schedule`.
package struct ScheduleSetting: Codable, Equatable, Sendable {
    let value: CronSchedule

    package init(from decoder: any Decoder) throws {
        guard let text: String = try? String(from: decoder) else {
            throw SettingProblem(#"must be one line of five fields, as in "0 3 * * *""#)
        }
        do { self.value = try CronSchedule(text) } catch { throw SettingProblem(error.description) }
    }

    package func encode(to encoder: any Encoder) throws { try self.value.text.encode(to: encoder) }
}

extension ProgramDeclaration {
    func validateScheduledJob() throws {
        let unset: [(Bool, CodingKeys)] = [
            (!self.manual, .manual), (!self.endsStack, .endsStack), (!self.essential, .essential),
            (self.copies == nil, .copies), (!self.notify, .notify), (self.probe.isEmpty, .probe),
            (self.watchdog ?? .zero == .zero, .watchdog), (self.slots == 1, .slots),
            (self.priority.highest == 0, .priority), (!self.handOver, .handOver),
        ]
        for (isUnset, key) in unset {
            try Self.require(isUnset, key, #"cannot be combined with "schedule": remove it"#)
        }
    }
}

extension ProgramEntry {
    /// Warnings about lines that were copied from a crontab.
    var cronMistakes: [ConfigurationError] {
        guard self.declaration.schedule != nil else { return [] }
        var mistakes: [ConfigurationError] = []
        let words: [String] =
            switch self.declaration.command {
            case .line(let line): [line]
            case .words(let words): words
            }
        if words.contains(where: { $0.contains(#"\%"#) }) {
            mistakes.append(self.error(.command, #"contains \%, but only cron needs that backslash: write %"#))
        }
        if self.declaration.environment.keys.contains(where: ["TZ", "CRON_TZ"].contains) {
            mistakes.append(self.error(.environment, "does not change the zone of the schedule: set TZ for the agent"))
        }
        return mistakes
    }

    /// A worker in Swift could cover a plugin with its own lease, beside which the agent cannot keep a record.
    func refuseScheduleInPlugin() throws(ConfigurationError) {
        guard self.declaration.schedule != nil else { return }
        throw self.error(.schedule, "works only in holdfast-agent: move the program into a stack")
    }

    /// Sets `scheduledJob` and `missingInput`.
    ///
    /// - Parameter previous: the job of this name before a reload. It stays if its schedule and its lease do.
    mutating func loadJob(
        in programs: ProgramSet,
        after previous: ScheduledJob?,
        local: LocalJobRecords,
        engine: Engine
    )
        throws(ConfigurationError)
    {
        guard let schedule: CronSchedule = self.declaration.schedule?.value else { return }
        let zone: LocalZone
        do { zone = try LocalZone.current.get() } catch { throw self.error(.schedule, error.description) }
        let lease: String? = try programs.lease(ofScheduledJob: self)
        let record: String = ScheduledJob.recordName(of: self.name, lease: lease)
        guard record.utf8.count <= 240, !record.hasControlCharacters else {
            throw self.error(.schedule, "needs shorter names: the job and its lease may have 235 bytes together")
        }
        if lease != nil, ServiceLease.storeName == "kubernetes",
            let problem = ServiceLease.problem(ofKubernetesName: record)
        {
            throw self.error(.schedule, "needs another name of the job, because its record \(record) \(problem)")
        }
        self.missingInput = { [after = self.declaration.after] in await engine.runner.firstUnready(among: after) }
        if let previous, previous.rule.schedule == schedule, previous.recordName == record {
            return self.scheduledJob = previous
        }
        let latest: Locked<(any JobRecordStore)?> = .init(nil)
        self.scheduledJob = ScheduledJob(self.name, schedule: schedule, zone: zone, lease: lease, after: previous) {
            guard lease != nil else { return local }
            // During a shutdown, the engine returns no value, although its provider stops only after the job.
            if let current: any JobRecordStore = await engine.currentValue(of: .programLeases)?.records {
                latest.withLock { $0 = current }
            }
            guard let records: any JobRecordStore = latest.withLock({ $0 }) else {
                throw ConfigurationError("the agent has no cluster or store")
            }
            return records
        }
    }

    /// The lines that `check` prints for a scheduled job.
    var nextTimes: [String] {
        guard let job: ScheduledJob = self.scheduledJob else { return [] }
        let times: [String] = sequence(first: ScheduledJob.now) { job.rule.schedule.next(after: $0, in: job.rule.zone) }
            .dropFirst().prefix(3).map(\.timestamp)
        let isInStore: Bool = ServiceLease.storeName != nil && job.recordName != self.name
        return ["\(self.name) runs next at \(times.joined(separator: ", ")) (\(job.rule.zone.name))"]
            + (isInStore ? ["\(self.name) keeps its record in the store as \(job.recordName)"] : [])
    }
}

extension EngineRunner {
    /// A program with copies is ready while one of them is.
    fileprivate func firstUnready(among programs: [String]) -> String? {
        programs.first { name in
            !([name] + self.interchangeableMembers(of: name)).contains { self.summary(of: $0)?.state == .ready }
        }
    }
}
