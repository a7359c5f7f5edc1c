import CoreMetrics
import Logging
import Utilities

/// Writes the log lines and records the metrics of a client. Thread-safe. `docs/leases/client.md` describes the metrics.
final class ClientMonitor: Sendable {
    /// Discards everything.
    static let none = ClientMonitor(logger: nil, metrics: NOOPMetricsHandler.instance)

    let logger: Logger?
    /// The latest result of `withdrawalFailed`.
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
        self.logger?.debug("lease acquired", metadata: ["lease": "\(held.lease)", "token": "\(held.token)"])
    }

    func ended(_ held: HeldLease, lossReason: String?) {
        self.held.decrement()
        if let lossReason {
            self.losses.increment()
            self.logger?.warning("lease lost", metadata: ["lease": "\(held.lease)", "reason": "\(lossReason)"])
        } else {
            self.logger?.debug("lease released", metadata: ["lease": "\(held.lease)"])
        }
    }

    func extended(after duration: Duration) { self.extensions.recordMicroseconds(duration / .microseconds(1)) }

    func attemptFailed(for lease: Lease, _ reason: String) {
        self.failedAttempts.increment()
        self.logger?.debug("attempt failed", metadata: ["lease": "\(lease)", "reason": "\(reason)"])
    }

    /// Logs a warning, and returns it.
    func withdrawalFailed(for lease: Lease) -> String {
        let warning =
            "could not withdraw the claim of the lease \(lease); if it is granted, the lease stays held until it expires"
        self.logger?.warning("\(warning)")
        self.lastFailedWithdrawal.withLock { $0 = warning }
        return warning
    }

    func stoppedUsing(_ address: String) {
        self.controllerChanges.increment()
        self.logger?.info("trying another controller", metadata: ["previous": "\(address)"])
    }
}
