import Glibc
package import HoldfastExternalPrograms
import HoldfastUtilities

/// The options for starting, checking and stopping a service, with their validation. `lease run`, program files and
/// `Program` all use this type.
///
/// Messages name each option by its key in a program file. The parameter `spell` of a method converts this key to the
/// name that the user has written.
package struct ServiceOptions: Sendable {
    /// The number of the stop signal. Nil if the user has named an unknown one.
    package var stopSignal: Int32?
    /// Which processes get the stop signal. Nil if the user has given an unknown value.
    package var signalTo: SignalScope?
    /// The time from the stop signal until SIGKILL. Nil means no limit.
    package var stopTimeout: Duration?
    /// The time in which the service must become ready. Nil means no limit.
    package var startTimeout: Duration?
    /// The interval between health checks, which is also the time limit of each check.
    package var probeInterval = ProbeRules.defaultInterval
    /// Whether the service may gain privileges under a lease, although its guard may then be unable to kill it.
    package var allowsNewPrivileges = false
    package var address: String?
    package var device: String?
    /// The terms of the service's lease. Nil if there is no lease, or if an `Election` determines its terms.
    package var lease: ServiceLease?

    package static let defaultStartTimeout = Duration.seconds(30)
    package static let defaultStopTimeout = Duration.seconds(10)

    package init(
        stopSignal: Int32?,
        signalTo: SignalScope?,
        stopTimeout: Duration?,
        address: String? = nil,
        device: String? = nil,
        lease: ServiceLease? = nil
    ) {
        (self.stopSignal, self.signalTo, self.stopTimeout) = (stopSignal, signalTo, stopTimeout)
        (self.address, self.device, self.lease) = (address, device, lease)
    }

    package var floatingAddress: FloatingAddress? {
        self.address.flatMap { FloatingAddress($0, device: self.device ?? "") }
    }

    /// Why this host could not run the service under a lease now. Such a host must not compete for the lease.
    package var hostProblem: String? { ProcessTree.missingCapability ?? self.floatingAddress?.problem }

    /// Returns the first option that is not valid. `text` describes the problem, and continues a sentence that begins
    /// with the option's name.
    package func problem(spell: (String) -> String = { $0 }) -> (option: String, text: String)? {
        var rules = [
            (self.stopSignal != nil, "stop-signal", "must be the name of a signal, such as SIGINT or SIGRTMIN+3"),
            (self.signalTo != nil, "signal-to", "must be server, first or all"),
            (self.startTimeout != .zero, "start-timeout", "must be longer than 0s"),
            (self.stopTimeout != .zero, "stop-timeout", "must be longer than 0s"),
            (self.probeInterval >= .milliseconds(500), "probe-interval", "must be at least 500ms"),
            (
                self.address == nil || self.floatingAddress != nil, "address",
                "must be an IP address, such as 192.0.2.100 or 2001:db8::100"
            ),
            (self.address == nil || self.device != nil, "address", "requires \(spell("device")), such as eth0"),
            (self.device == nil || self.address != nil, "device", "requires \(spell("address"))"),
            ((1...15).contains(self.device?.utf8.count ?? 1), "device", "must have 1 to 15 characters"),
        ]
        if let lease = self.lease {
            let hasCluster = ServiceLease.storeName == nil
            let needsCluster = "needs holdfastd, but HOLDFAST_LEASE_STORE is set: remove one of them"
            rules += [
                (hasCluster || !lease.requestsHandover, "hand-over", needsCluster),
                (hasCluster || lease.priority == 0, "priority", needsCluster),
                (hasCluster || lease.slots == 1, "slots", needsCluster),
                (ServiceLease.durations.contains(lease.duration), "lease-duration", "must be from 2s to 24h"),
                ((1...64).contains(lease.slots), "slots", "must be 1 to 64"),
                ((0...100).contains(lease.priority), "priority", "must be 0 to 100"),
                (lease.grace ?? .seconds(1) >= .milliseconds(200), "grace", "must be at least 200ms"),
                (
                    lease.grace ?? .zero <= lease.duration / 4, "grace",
                    "must be at most a quarter of \(spell("lease-duration"))"
                ),
                (
                    !lease.requestsHandover || lease.priority > 0, "hand-over",
                    "requires a \(spell("priority")) of at least 1"
                ),
                (!lease.requestsHandover || lease.slots == 1, "hand-over", "does not work with \(spell("slots"))"),
                (self.address == nil || lease.slots == 1, "address", "does not work with \(spell("slots"))"),
                (self.address == nil || lease.duration >= .seconds(10), "address", "requires a lease of at least 10s"),
            ]
        }
        return rules.first { !$0.0 }.map { ($1, $2) }
    }

    /// Explains why the service was killed and how to avoid that. The text continues a sentence that begins with the
    /// name of the service.
    package func explain(_ kill: StopRules.Kill, spell: (String) -> String) -> String {
        let signal = signalName(of: self.stopSignal ?? SIGTERM)
        func remedy(raising option: String) -> String {
            let moreTime = "raise \(spell(option)), or change \(spell("stop-signal"))"
            guard let process = kill.process else { return ": \(moreTime)" }
            if kill.hadSignal { return "; \(process) had got the signal: \(moreTime)" }
            if self.signalTo == .all { return "; \(process) had started after the signal: \(moreTime)" }
            let scopes = self.signalTo == .first ? "'server' or 'all'" : "'all'"
            return
                "; only its parent could have passed the signal on to \(process): if it has, raise \(spell(option)), and otherwise set \(spell("signal-to")) to \(scopes)"
        }
        return switch kill.cause {
        case .stopTime:
            "was killed, because it had not stopped in time after \(signal)\(remedy(raising: "stop-timeout"))"
        case .deadline:
            "was killed, because it had not stopped before the end of its lease\(remedy(raising: "grace"))"
        case .request: "was killed without waiting for its stop"
        }
    }
}
