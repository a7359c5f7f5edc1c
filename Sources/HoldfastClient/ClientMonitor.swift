import CoreMetrics
import Dispatch
import HoldfastUtilities
import Logging

/// Writes the log lines and records the metrics of a client. Thread-safe. `docs/leases/client.md` describes the
/// metrics.
final class ClientMonitor: Sendable {
    /// A monitor that writes no log lines and records no metrics.
    static let none = ClientMonitor(logger: nil, metrics: NOOPMetricsHandler.instance)

    /// While this many lines are queued for the log handler, further lines are dropped.
    private static let mostQueuedLines = 10_000

    private let logger: Logger?
    /// A log handler can block, for example on a full pipe. It runs on this queue, so that it cannot delay extensions.
    private let logQueue = DispatchQueue(label: "holdfast log")
    private let queuedLines = Locked(0)
    private let logInWarnings = Locked(TokenBucket(capacity: 1, interval: .seconds(10)))
    /// The warning about the latest claim that the client could not withdraw. Nil if there was no such claim.
    let lastFailedWithdrawal = Locked<String?>(nil)
    private let held: Meter
    private let tenures: Counter
    private let losses: Counter
    private let failedAttempts: Counter
    private let controllerChanges: Counter
    private let extensions: Timer

    init(logger: Logger?, metrics factory: any MetricsFactory) {
        self.logger = logger
        self.held = Meter(label: "holdfast_client_leases", factory: factory)
        self.tenures = Counter(label: "holdfast_client_tenures_total", factory: factory)
        self.losses = Counter(label: "holdfast_client_lost_leases_total", factory: factory)
        self.failedAttempts = Counter(label: "holdfast_client_failed_attempts_total", factory: factory)
        self.controllerChanges = Counter(label: "holdfast_client_controller_changes_total", factory: factory)
        self.extensions = Timer(label: "holdfast_client_extension_seconds", factory: factory)
    }

    func acquired(_ held: HeldLease) {
        self.held.increment()
        self.tenures.increment()
        self.log(.debug, "lease acquired", metadata: ["lease": "\(held.lease)", "token": "\(held.token)"])
    }

    func ended(_ held: HeldLease, lossReason: String?) {
        self.held.decrement()
        if let lossReason {
            self.losses.increment()
            self.log(.warning, "lease lost", metadata: ["lease": "\(held.lease)", "reason": "\(lossReason)"])
        } else {
            self.log(.debug, "lease released", metadata: ["lease": "\(held.lease)"])
        }
    }

    func extended(after duration: Duration) { self.extensions.recordMicroseconds(duration / .microseconds(1)) }

    func attemptFailed(for lease: Lease, _ reason: String) {
        self.failedAttempts.increment()
        self.log(.debug, "attempt failed", metadata: ["lease": "\(lease)", "reason": "\(reason)"])
    }

    /// Logs a warning that a claim could not be withdrawn, and returns the text of the warning.
    func withdrawalFailed(for lease: Lease) -> String {
        let warning =
            "could not withdraw the claim of the lease \(lease); if it is granted, the lease stays held until it expires"
        self.log(.warning, "\(warning)")
        self.lastFailedWithdrawal.withLock { $0 = warning }
        return warning
    }

    func logInFailed(_ error: LeaseClientError) {
        guard self.logInWarnings.withLock({ $0.take(now: .sinceBoot()) }) else { return }
        self.log(.error, "cannot log in", metadata: ["error": "\(error)"])
    }

    func stoppedUsing(_ address: String) {
        self.controllerChanges.increment()
        self.log(.info, "trying another controller", metadata: ["previous": "\(address)"])
    }

    /// Waits until the log handler has received all lines, but at most for a second.
    func flush(on loop: ClientLoop) async {
        guard self.queuedLines.withLock({ $0 }) > 0 else { return }
        let end = FirstResult<Void>()
        self.logQueue.async { end.complete(.success(())) }
        loop.schedule(after: .seconds(1)) { end.complete(.success(())) }
        try? await end.value()
    }

    private func log(
        _ level: Logger.Level,
        _ message: Logger.Message,
        metadata: @autoclosure () -> Logger.Metadata = [:]
    ) {
        guard let logger = self.logger, logger.logLevel <= level,
            self.queuedLines.withLock({ $0 }) < Self.mostQueuedLines
        else { return }
        self.queuedLines.withLock { $0 += 1 }
        self.logQueue.async { [metadata = metadata()] in
            logger.log(level: level, message, metadata: metadata)
            self.queuedLines.withLock { $0 -= 1 }
        }
    }
}
