import DependencyEngine
import HoldfastConsensus
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import HoldfastWire

/// A problem that an operator should solve.
struct Alarm: Sendable {
    static let replicasDiffer = "HoldfastReplicasDiffer"

    /// The name under which docs/cluster/monitoring.md explains this kind of problem, such as `HoldfastDiskLow`.
    var alert: String
    var controller: UInt64?
    var worker: String?
    /// The lease that the alarm is about, if any. Only accounts that can use the lease's model may see such an alarm.
    var lease: MonitoredLease?
    var isCritical = false
    var text: String
    /// An error message. Only operators may see it.
    var detail: String?
    var remedy: String
    var since = Uptime.zero

    var key: String {
        "\(self.alert) \(self.controller ?? 0) \(self.worker ?? "") \(self.lease.map { [$0.model, $0.namespace, $0.lease] } ?? [])"
    }
}

extension ClusterView {
    /// A wall clock counts as wrong if it differs from the median of all controllers by more than this, in seconds.
    private static let clockTolerance = 10.0

    /// Returns the alarms that an account may see; see `ClusterReports.next`.
    func visibleAlarms(showsErrors: Bool, showsModel: (String) -> Bool) -> [Alarm] {
        self.alarms.filter { $0.lease.map { showsModel($0.model) } ?? true }.map { alarm in
            var alarm = alarm
            if !showsErrors { alarm.detail = nil }
            return alarm
        }
    }

    /// Returns the alarms that apply now. Critical ones come first.
    ///
    /// An alarm whose name begins with `Holdfast` must have the same threshold as that alert in
    /// Packaging/monitoring/alerts.yml.
    func findAlarms() -> [Alarm] {
        let offsets = self.controllers.filter { self.report(of: $0) != nil }.map(\.clockOffset).sorted()
        // Compare each controller's clock with the median of all clocks. With fewer than three clocks, there is no
        // meaningful median, so compare with this controller's own clock (offset 0).
        let median = offsets.count > 2 ? offsets[offsets.count / 2] : 0
        var alarms = self.clusterAlarms
        // Raise alarms about leases only while there is a leader. Without a leader, this controller's copy of the
        // leases may be outdated.
        if self.report(of: self.id)?.leader != nil { alarms += self.monitoredLeases.compactMap(self.alarm) }
        for controller in self.controllers {
            let report = self.report(of: controller)
            let found = report.map { self.alarms(of: controller.id, $0, clockError: controller.clockOffset - median) }
            for var alarm in found ?? self.silenceAlarms(of: controller) {
                alarm.controller = controller.id
                alarms.append(alarm)
            }
        }
        for index in alarms.indices where alarms[index].since == .zero { alarms[index].since = self.now }
        return alarms.filter(\.isCritical) + alarms.filter { !$0.isCritical }
    }

    private func alarm(of status: MonitoredLease.Status) -> Alarm? {
        let lease = status.setting
        let subject = "The lease \(lease.lease) in the model \(lease.model)"
        if lease.needsHolder, let since = self.freeSince[lease], self.now - since >= .seconds(60) {
            return Alarm(
                alert: "HoldfastLeaseWithoutHolder",
                lease: lease,
                isCritical: true,
                text: "\(subject) has no holder.",
                remedy: "Start its programs. Its history shows the last holder.",
                since: since
            )
        }
        guard let limit = lease.longestTenure, status.tenureSeconds ?? 0 > limit.inSeconds else { return nil }
        return Alarm(
            alert: "HoldfastLeaseHeldTooLong",
            lease: lease,
            text: "\(subject) has had the same holder for more than \(limit.roughText).",
            remedy: "If the holder is stuck, revoke the lease."
        )
    }

    private var clusterAlarms: [Alarm] {
        var alarms: [Alarm] = []
        if !self.controllers.contains(where: { self.report(of: $0)?.leader != nil }) {
            alarms.append(
                Alarm(
                    alert: "HoldfastNoLeader",
                    isCritical: true,
                    text: "Controller \(self.id) knows of no leader. Without one, nobody can claim or extend a lease.",
                    remedy:
                        "Start a majority of the controllers, and check that they can reach each other. Other alarms may name the cause."
                )
            )
        }
        if let closed = self.leader?.report?.closed {
            let (text, remedy): (String, String) =
                switch closed {
                case .untilOpened:
                    (
                        "The cluster was restored, and grants no leases yet.",
                        "Unless this is only a practice, run 'holdfast cluster open --wait TIME'."
                    )
                case .byRival(let address):
                    (
                        "The cluster is closed, because the one at \(address) grants the same leases.",
                        "Stop one of them for good. To keep this one, then run 'holdfast cluster open --wait TIME'. With --force, it overrides the other one."
                    )
                case .waiting:
                    (
                        "The cluster grants no leases yet.",
                        "It waits until the old holders have stopped. 'holdfast status' shows how long."
                    )
                }
            alarms.append(Alarm(alert: "ClusterClosed", isCritical: closed.needsOpening, text: text, remedy: remedy))
        }
        if self.history.current.showsOverload || self.history.periods.last?.showsOverload == true {
            alarms.append(
                Alarm(
                    alert: "HoldfastOverloaded",
                    text: "The cluster is overloaded, and rejects or delays operations.",
                    remedy: "Use longer leases or sessions, fewer contenders, or faster CPUs or disks."
                )
            )
        }
        if let percent = self.leader?.report?.statePercent, percent >= 70 {
            alarms.append(
                Alarm(
                    alert: "HoldfastStateLarge",
                    text:
                        "The state uses \(percent) % of its limit. The largest accounts are refused new leases from 75 % on.",
                    remedy:
                        "Release leases and pins, or raise \"limits.state-bytes\" on all controllers and restart them."
                )
            )
        }
        let elections = self.history.leaders.count { self.now - $0.time < .seconds(15 * 60) }
        if elections > 5 {
            alarms.append(
                Alarm(
                    alert: "HoldfastFrequentElections",
                    text: "There were \(elections) elections in the last 15 minutes.",
                    remedy:
                        "Check the network, the disks and the CPU load."
                )
            )
        }
        return alarms
    }

    /// Returns " at HOST:PORT" with the address under which this controller knows another one.
    func linkAddress(of id: UInt64) -> String {
        self.report(of: self.id)?.link(to: id).map { " at \($0.address)" } ?? ""
    }

    private func silenceAlarms(of controller: Controller) -> [Alarm] {
        guard self.now - controller.lastHeard >= Self.silence else { return [] }
        guard !self.brokenLinks(of: self.id).contains(where: { $0.id == controller.id }) else { return [] }
        let isConnected = controller.linkFailure == nil
        return [
            Alarm(
                alert: "HoldfastControllerDown",
                text: isConnected
                    ? "Controller \(controller.id) is connected, but sends no reports."
                    : "Controller \(controller.id) cannot be reached\(self.linkAddress(of: controller.id)).",
                detail: controller.linkFailure,
                remedy: isConnected
                    ? "Its process may be frozen, or its host cut off. If this lasts, check its version, and that its worker cluster-reports runs."
                    : "On its host, run 'systemctl status holdfastd@*', or check its container. If it runs, check the network and the clock of the host.",
                since: controller.lastHeard
            )
        ]
    }

    private func alarms(of id: UInt64, _ report: ControllerReport, clockError: Double) -> [Alarm] {
        var alarms: [Alarm] = []
        let unlinked = self.brokenLinks(of: id).map { "controller \($0.id) at \($0.address)" }
        if !unlinked.isEmpty {
            alarms.append(
                Alarm(
                    alert: "HoldfastLinkBroken",
                    text: "Controller \(id) has no link to \(unlinked.joined(separator: " or to ")).",
                    remedy:
                        "Check the firewall and DNS on both hosts. Run 'holdfast cluster can-stop' before you stop a controller."
                )
            )
        }
        if let bytes = report.availableBytes, bytes < Health.lowDiskBytes {
            let isFull = bytes < 1 << 20
            alarms.append(
                Alarm(
                    alert: "HoldfastDiskLow",
                    isCritical: isFull,
                    text: "The disk of controller \(id) \(isFull ? "is full" : "has only \(bytes >> 20) MiB left").",
                    remedy:
                        "Free space on its file system, but delete nothing in the data directory. No restart is needed."
                )
            )
        }
        if abs(clockError) > Self.clockTolerance {
            let difference = Duration.seconds(min(abs(clockError), 1e10)).roughText
            alarms.append(
                Alarm(
                    alert: "ClockWrong",
                    text:
                        "The clock of controller \(id) is \(difference) \(clockError > 0 ? "ahead of" : "behind") the others.",
                    remedy:
                        "Set the clock of its host, for example with 'timedatectl set-ntp true'. Leases are not affected, but certificates can be."
                )
            )
        }
        if let expiry = report.certificateExpiry, expiry < report.date + Health.certificateDueSeconds {
            alarms.append(
                Alarm(
                    alert: "HoldfastCertificateDue",
                    isCritical: expiry < report.date,
                    text:
                        "A certificate of controller \(id) \(expiry < report.date ? "has expired" : "expires within 30 days").",
                    remedy: "Run 'holdfast cluster certificates', and check the clock."
                )
            )
        }
        // Compare the digests (hashes of the lease state) only among controllers that run the same release, because
        // other releases may encode the same state differently.
        let digests = self.controllers.compactMap { self.report(of: $0) }
            .filter { $0.version == report.version && $0.digest?.index == report.digest?.index }.map(\.digest)
        // Raise an alarm about the reporting controller if its digest (the hash of its lease state) is not shared by a
        // majority of the compared controllers.
        if let digest = report.digest, digests.count(where: { $0 == digest }) * 2 <= digests.count {
            alarms.append(
                Alarm(
                    alert: Alarm.replicasDiffer,
                    isCritical: true,
                    text:
                        "The state of controller \(id) differs from that of another controller after log entry \(digest.index).",
                    remedy:
                        "If the others agree, stop it, and see 'Replace a lost disk' in maintenance.md. Keep a copy of its directory for a bug report."
                )
            )
        }
        if let reason = report.rejectedPlugin {
            alarms.append(
                Alarm(
                    alert: "HoldfastPluginRejected",
                    text: "Controller \(id) has rejected a plugin.",
                    detail: reason,
                    remedy:
                        "Fix the problem that 'holdfast engine plugins --controller \(id)' shows, and reload the controller."
                )
            )
        }
        if let worker = report.outages?.first, let problem = report.problem {
            alarms.append(
                Alarm(
                    alert: "HoldfastWorkerDown",
                    isCritical: true,
                    text: "Controller \(id) cannot serve, because \(problem).",
                    remedy: "Run 'holdfast engine why \(worker.quotedForShell) --controller \(id)'."
                )
            )
        }
        alarms += report.problems.map { Alarm($0, of: id) }
        let health = report.health.flatMap(NodeHealth.init)
        if health == .diskSlow {
            alarms.append(
                Alarm(
                    alert: "HoldfastDiskSlow",
                    text: "The disk of controller \(id) is slow.",
                    remedy: "Move other programs or the data directory to another disk."
                )
            )
        } else if health == .diskStalled {
            alarms.append(
                Alarm(
                    alert: "HoldfastDiskStalled",
                    isCritical: true,
                    text: "The disk of controller \(id) does not complete writes in time, so it cannot serve.",
                    remedy: "Check the disk and 'journalctl -k' on its host. It serves again when its writes complete."
                )
            )
        }
        guard self.leader != nil, report.term != nil, health != .diskStalled else { return alarms }
        if report.leader == nil {
            alarms.append(
                Alarm(
                    alert: "HoldfastControllerIsolated",
                    text: "Controller \(id) runs, but has no leader.",
                    remedy:
                        "Check the firewall between the controllers, and run 'holdfast logs peer-links' on its host."
                )
            )
        } else if report.clockLag ?? 0 > 5 || health == .behind {
            alarms.append(
                Alarm(
                    alert: "HoldfastClockLag",
                    text:
                        "Controller \(id) is more than 5 seconds behind. On the leader, this makes leases expire late.",
                    remedy:
                        "Check the worker global-clock-updater on the leader. If only one controller is affected, check its disk and network."
                )
            )
        }
        return alarms
    }
}

extension Alarm {
    fileprivate init(_ problem: ControllerReport.Problem, of id: UInt64) {
        let (state, remedy) =
            switch problem.state {
            case .parked:
                (
                    "is parked",
                    "Resume it on that controller's page, or run 'holdfast engine resume \(problem.worker.quotedForShell) --controller \(id)'."
                )
            case .ready:
                // The worker has failed repeatedly, but was running again when the report was made. The report can be
                // seconds old, so the text does not say that the worker runs now.
                ("has failed several times", "This alarm clears when it has worked for a minute or two.")
            default: ("fails", "Remove the cause of its error. It restarts by itself.")
            }
        self.init(
            alert: problem.state == .parked ? "HoldfastWorkerParked" : "WorkerRestarting",
            worker: problem.worker,
            text: "The worker \(problem.worker) of controller \(id) \(state).",
            detail: problem.reason,
            remedy: remedy
        )
    }
}

extension Duration {
    /// The duration as rounded text, such as "90 seconds" or "3 hours".
    fileprivate var roughText: String {
        let units = [(86_400.0, "days"), (3_600, "hours"), (60, "minutes")]
        let (length, name) = units.first { self.inSeconds >= 2 * $0.0 } ?? (1, "seconds")
        return "\(Int((self.inSeconds / length).rounded())) \(name)"
    }
}
