import FoundationEssentials

/// What the hosts know about a scheduled job. It is stored as JSON, so later releases must read these keys.
package struct JobRecord: Codable, Equatable, Sendable {
    package struct Run: Codable, Equatable, Sendable {
        package static let succeeded: String = "succeeded"
        package static let interrupted: String = "interrupted"

        /// A random number, by which an agent recognizes its own write after a lost answer.
        package var id: Int
        package var host: String
        /// The scheduled time, or the time of the request.
        package var time: UnixSeconds
        /// `succeeded`, `interrupted`, or the cause of a failure, such as `status 1`. Nil during the run.
        package var result: String?
    }

    package var schedule: String
    package var zone: String
    /// No scheduled time up to this one may run any more.
    package var time: UnixSeconds
    package var running: Run?
    package var last: Run?
    /// The time of the last run that has succeeded.
    package var success: UnixSeconds?

    package var text: String {
        let encoder: JSONEncoder = .init()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return String(decoding: (try? encoder.encode(self)) ?? Data(), as: UTF8.self)
    }

    /// Returns a copy in which `run` has ended.
    func ending(_ run: Run) -> JobRecord {
        var record: JobRecord = self
        (record.running, record.last) = (self.running?.id == run.id ? nil : self.running, run)
        if run.result == Run.succeeded { record.success = run.time }
        return record
    }
}

extension JobRecord {
    /// Returns nil if the text is damaged.
    package init?(text: String) {
        guard let record: JobRecord = try? JSONDecoder().decode(Self.self, from: Data(text.utf8)) else { return nil }
        let times: [UnixSeconds?] = [record.time, record.running?.time, record.last?.time, record.success]
        guard times.allSatisfy({ (0..<1 << 37).contains($0 ?? 0) }) else { return nil }
        self = record
    }
}
