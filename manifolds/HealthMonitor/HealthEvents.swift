import FoundationEssentials
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import Logging

/// An event for the log. docs/cluster/monitoring.md lists the names.
struct HealthEvent {
    var name: String
    var level = Logger.Level.warning
    var message: String

    func log(to logger: Logger) {
        logger.log(level: self.level, "\(self.message)", metadata: ["event": "\(self.name)"])
    }
}

/// Reports each lasting problem that keeps the controller from serving. Also reports when the last of these problems
/// has ended.
struct ServingReports {
    private var reported: String?

    mutating func event(for health: ControllerHealth) -> HealthEvent? {
        if health.state == .failing, let problem = health.problem, problem != self.reported {
            self.reported = problem
            return HealthEvent(name: "cannot-serve", message: "this controller cannot serve clients: \(problem)")
        }
        guard health.canServe, self.reported.take() != nil else { return nil }
        return HealthEvent(name: "serving-again", level: .notice, message: "this controller serves clients again")
    }
}

/// Decides when to warn about the disk and the certificate. The alerts in Packaging/monitoring use the same thresholds.
struct HealthWarnings {
    private let path: String
    private var nextDiskWarning = Uptime.zero
    private var nextCertificateWarning = Uptime.zero

    /// - Parameter path: the data directory.
    init(path: String) { self.path = path }

    mutating func events(for health: Health, date: Date, now: Uptime) -> [HealthEvent] {
        var events: [HealthEvent] = []
        if let bytes = health.availableBytes, bytes < Health.lowDiskBytes, now >= self.nextDiskWarning {
            self.nextDiskWarning = now + .seconds(3_600)
            events.append(
                HealthEvent(
                    name: "disk-low",
                    message: "only \(bytes >> 20) MiB are left for \(self.path): free space on this file system"
                )
            )
        }
        if let expiry = health.certificateExpiry, expiry < date + Health.certificateDueSeconds,
            now >= self.nextCertificateWarning
        {
            self.nextCertificateWarning = now + .seconds(86_400)
            let message =
                "a certificate in \(self.path)/identity or in \"tls-certificate\" is valid only until \(expiry.formatted(.iso8601)): run "
                + "'holdfast cluster certificates', and check the clock"
            events.append(HealthEvent(name: "certificate-due", message: message))
        }
        return events
    }
}

/// Decides when to log how many operations an overload has rejected: when the overload begins, then every minute, and
/// finally after ten seconds without rejections.
struct OverloadReports {
    private struct Overload {
        var start: Uptime
        var lastRejection: Uptime
        var nextReport: Uptime
        var rejected: [OperationKind: UInt64] = [:]

        var summary: String {
            let counts = self.rejected.map { "\($0): \($1)" }.sorted().joined(separator: ", ")
            // Add one second, because the first rejection happened in the second before the check that set `start`.
            let seconds = (self.lastRejection - self.start).components.seconds + 1
            return "rejected \(self.rejected.values.reduce(0, +)) operations in \(seconds) s (\(counts))"
        }
    }

    private var previous: LeaseStatistics?
    private var current: Overload?

    mutating func event(for statistics: LeaseStatistics, now: Uptime) -> HealthEvent? {
        defer { self.previous = statistics }
        guard let previous = self.previous else { return nil }
        var overload = self.current.take() ?? Overload(start: now, lastRejection: now, nextReport: now)
        for kind in OperationKind.allCases {
            let (old, new) = (previous[kind, .shed], statistics[kind, .shed])
            // If the counter has decreased, the lease manager has restarted and counts from zero again. The whole new
            // value is then the increase.
            let count = new >= old ? new - old : new
            guard count > 0 else { continue }
            overload.rejected[kind, default: 0] += count
            overload.lastRejection = now
        }
        guard !overload.rejected.isEmpty else { return nil }
        guard now < overload.lastRejection + .seconds(10) else {
            return HealthEvent(
                name: "overload-ended",
                level: .notice,
                message: "the overload has ended: \(overload.summary)"
            )
        }
        self.current = overload
        guard now >= overload.nextReport else { return nil }
        self.current?.nextReport = now + .seconds(60)
        return HealthEvent(name: "overload", message: "the cluster is overloaded: \(overload.summary)")
    }
}
