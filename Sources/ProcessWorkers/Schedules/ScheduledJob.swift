import DependencyEngine
import FoundationEssentials
package import HoldfastExternalPrograms
package import HoldfastUtilities

/// A program with a schedule, as its worker, the commands and the metrics share it. It exists while no worker runs too,
/// as on a standby. Thread-safe.
///
/// These objects are compared by identity. A reload creates a new one if the job's schedule or lease has changed, and
/// the engine then restarts the job's worker.
package final class ScheduledJob: Equatable, Sendable {
    /// The answer to `requestRun`: nil after a success, and otherwise the problem.
    package typealias Request = FirstResult<String?>

    struct State: Sendable {
        var memory: JobMemory = .init(firstID: .random(in: 0..<1 << 52))
        /// Nil while no worker runs.
        var requests: [Request]?
        /// Why the worker's latest attempt to use the record has failed.
        var problem: String?
        /// What the worker waits for before it can use the record, such as the job's lease.
        var wait: String?
        /// The id of this agent's latest run that has ended, and the explanation of its result.
        var ended: (id: Int, detail: String?)?
        /// Whether a read for the metrics is in progress.
        var isReading: Bool = false
    }

    /// What `status` shows.
    package struct Status: Sendable {
        package var details: [String: String] = [:]
        package var problem: String?

        /// All of this in one line.
        package var text: String {
            (self.details.map { "\($0) \($1)" }.sorted() + [self.problem].compactMap(\.self)).joined(separator: "; ")
        }
    }

    /// The values of the metrics. The time of a failure is later than that of the last success, or else 0.
    package struct Times: Sendable {
        package let success: UnixSeconds?
        package let failure: UnixSeconds?
        package let next: UnixSeconds?
    }

    let name: String
    package let rule: JobRule
    package let recordName: String
    /// Identifies the record among all hosts.
    package let recordLabel: String
    let state: Locked<State>
    let store: @Sendable () async throws -> any JobRecordStore
    /// Changes whenever the worker must read the record again.
    let wakeUps: (watched: Watched<Int>, setter: Watched<Int>.Setter)

    /// - Parameters:
    ///   - lease: the job's own lease, or the one that covers it.
    ///   - previous: the job of this name before a reload.
    package init(
        _ name: String,
        schedule: CronSchedule,
        zone: LocalZone,
        lease: String?,
        after previous: ScheduledJob?,
        store: @escaping @Sendable () async throws -> any JobRecordStore
    ) {
        let host: String = ProcessInfo.processInfo.hostName.cut(to: 63)
        self.rule = JobRule(schedule: schedule, zone: zone, isShared: lease != nil, host: host, loadedAt: Self.now)
        (self.name, self.recordName) = (name, Self.recordName(of: name, lease: lease))
        self.recordLabel = lease == nil ? "\(name)@\(host)" : self.recordName
        (self.state, self.store) = (previous?.state ?? Locked(State()), store)
        self.wakeUps = previous?.wakeUps ?? Watched.make(0)
    }

    package static func == (left: ScheduledJob, right: ScheduledJob) -> Bool { left === right }

    package static var now: UnixSeconds { UnixSeconds(currentUnixTime) }

    package static func recordName(of job: String, lease: String?) -> String { lease.map { "\($0).job.\(job)" } ?? job }

    // MARK: Requests

    /// Asks the worker for a run. Returns nil if no worker runs.
    package func requestRun() -> Request? {
        let request: Request = .init()
        guard self.state.withLock({ $0.requests?.append(request) }) != nil else { return nil }
        self.wakeUps.setter.update { $0 += 1 }
        return request
    }

    /// Says why a request has no answer yet.
    package func progress(of request: Request) -> String {
        self.state.withLock { state in
            guard state.requests?.contains(where: { $0 === request }) == true else { return "it runs" }
            return "it waits for \(state.wait ?? "an earlier run, or for its record")"
        }
    }

    /// Has no effect if the run has begun.
    package func withdraw(_ request: Request) { self.state.withLock { $0.requests?.removeAll { $0 === request } } }

    func takeRequests() -> [Request] {
        self.state.withLock { state in
            defer { state.requests?.removeAll() }
            return state.requests ?? []
        }
    }

    // MARK: Reports

    /// Reads the record, and describes the job.
    package func currentStatus() async -> Status {
        do {
            let text: String? = try await self.store().readRecord(self.recordName)?.text
            let hasChanged: Bool = self.state.withLock { state in
                let before: JobMemory.Stored = state.memory.stored
                state.memory.see(text, now: Self.now)
                return state.memory.stored != before || state.problem != nil
            }
            if hasChanged { self.wakeUps.setter.update { $0 += 1 } }
            return self.status
        } catch {
            let cause: String = error is CancellationError ? "there is no answer" : error.readableText
            return Status(details: self.status.details, problem: "cannot read its record: \(cause)")
        }
    }

    /// Describes the job by the latest record that this agent has seen.
    package var status: Status {
        let (state, now): (State, UnixSeconds) = (self.state.withLock { $0 }, Self.now)
        let next: UnixSeconds? = self.rule.nextTime(state.memory, now: now)
        var record: JobRecord? = state.memory.record
        // During an outage, this agent knows the result of its run before the record does.
        if let own: JobRecord.Run = state.memory.ownRun, own.id == state.ended?.id, own.id == record?.running?.id {
            record = record?.ending(own)
        }
        var status: Status = .init(problem: state.problem ?? self.rule.obstacle(state.memory, now: now))
        status.details["next-run"] = next?.localText
        status.details["running"] = record?.running.map { "\($0.time.localText) on \($0.host)" }
        status.details["last-run"] = record?.last?.text
        if record?.running == nil { status.details["waits-for"] = state.wait }
        if let last: JobRecord.Run = record?.last, last.result != JobRecord.Run.succeeded {
            let detail: String? = last.id == state.ended?.id ? state.ended?.detail : nil
            status.details["last-success"] = record?.success?.localText ?? "never"
            status.problem = status.problem ?? "its last run has not succeeded\(detail.map { ": \($0)" } ?? "")"
        } else if state.memory.stored != .unknown, record?.running == nil, let next, next < now - 60 {
            status.problem = status.problem ?? "it is overdue"
        }
        return status
    }

    /// Returns the values for the metrics, from the record that this agent has last read. If the job has no worker,
    /// as on a standby, and that record may be outdated, this also starts a read for the next scrape.
    package func times() -> Times {
        let (memory, now): (JobMemory, UnixSeconds) = (self.state.withLock { $0.memory }, Self.now)
        let next: UnixSeconds = self.rule.nextTime(memory, now: now) ?? 0
        if memory.stored == .unknown || next <= now || memory.record?.running != nil,
            self.state.withLock({ $0.requests == nil && !exchange(&$0.isReading, with: true) })
        {
            Task(executorPreference: Engine.threads) {
                _ = await self.currentStatus()
                self.state.withLock { $0.isReading = false }
            }
        }
        let success: UnixSeconds = memory.record?.success ?? 0
        let failure: UnixSeconds? = memory.record?.last.flatMap {
            $0.result == JobRecord.Run.succeeded ? nil : max($0.time, success + 1)
        }
        // Without the record, a time in the future is a guess that could hide an overdue job.
        return Times(
            success: success,
            failure: failure ?? 0,
            next: memory.stored == .unknown && next > now ? nil : next
        )
    }
}

extension JobRecord.Run {
    var outcome: String {
        switch self.result {
        case Self.succeeded: "succeeded"
        case Self.interrupted: "was interrupted"
        default: "failed (\(self.result ?? ""))"
        }
    }

    var text: String { "\(self.time.localText) \(self.outcome) on \(self.host)" }
}

extension UnixSeconds {
    fileprivate var date: Date { Date(timeIntervalSince1970: Double(self)) }

    var localText: String { self.date.localText("%F %R") }

    /// The local time by RFC 3339, such as `2027-01-10T03:00:00+01:00`.
    package var timestamp: String {
        let text: String = self.date.localText("%FT%T%z")
        return "\(text.dropLast(2)):\(text.suffix(2))"
    }
}
