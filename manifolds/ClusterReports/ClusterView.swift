import HoldfastConsensus
import HoldfastController
import HoldfastUtilities
import HoldfastWire

/// The activity of the whole cluster in the last hour, and its latest leaders.
struct History: Sendable, Codable, Equatable {
    struct LeaderChange: Sendable, Codable, Equatable {
        var leader: UInt64
        var term: UInt64
        var time: Uptime
    }

    static let period = Duration.seconds(10)
    static let periodLimit = 360
    static let leaderLimit = 50

    /// The periods that have ended, oldest first.
    var periods: [Activity] = []
    var current = Activity()
    var currentStart: Uptime
    /// The latest changes of the leader, oldest first.
    var leaders: [LeaderChange] = []

    mutating func advance(to now: Uptime) {
        while now >= self.currentStart + Self.period {
            self.periods = self.periods.suffix(Self.periodLimit - 1) + [exchange(&self.current, with: Activity())]
            self.currentStart += Self.period
        }
    }

    /// Returns a history from another controller, with its times converted to this controller's clock. Each controller
    /// measures time from the boot of its own machine. Returns `nil` if the history is invalid.
    func converted(from theirs: Uptime, to now: Uptime) -> History? {
        let range = Duration.seconds(-1e10)...Duration.seconds(1e10)
        guard ([theirs, self.currentStart] + self.leaders.map(\.time)).allSatisfy(range.contains),
            (.zero...Self.period).contains(theirs - self.currentStart), self.periods.count <= Self.periodLimit,
            self.leaders.count <= Self.leaderLimit
        else { return nil }
        var history = self
        history.currentStart += now - theirs
        for index in history.leaders.indices { history.leaders[index].time += now - theirs }
        return history
    }
}

/// What this controller knows about all controllers of the cluster.
struct ClusterView: Sendable {
    struct Controller: Sendable {
        var id: UInt64
        var address: String
        var report: ControllerReport?
        /// When the last report arrived. Before the first report, the time at which the controller was added to this
        /// view.
        var lastHeard: Uptime
        /// How far this member's wall clock is ahead of the local controller's wall clock, in seconds.
        var clockOffset = 0.0
        /// Why there is no connection to the controller, or `nil` if there is one.
        var linkFailure: String?
        /// When the local controller last had a connection to this member.
        var lastConnected: Uptime?
    }

    /// The age at which the last report of a controller counts as outdated.
    static let silence = Duration.seconds(3)

    let id: UInt64
    private(set) var now: Uptime
    private(set) var controllers: [Controller] = []
    private(set) var history: History
    /// When `history.periods` last changed.
    private(set) var historyChanged = Uptime.zero
    /// Whether another controller has sent its history.
    private(set) var hasReceivedHistory = false
    private(set) var alarms: [Alarm] = []
    /// Changes whenever a worker of this controller changes its state.
    var workersVersion = 0
    var monitoredLeases: [MonitoredLease.Status] = []
    /// Since when each monitored lease has had no holder.
    private(set) var freeSince: [MonitoredLease: Uptime] = [:]

    init(id: UInt64, now: Uptime) {
        self.id = id
        self.now = now
        self.history = History(currentStart: now)
    }

    /// Returns the controller's last report, or `nil` if that report is older than `silence`.
    func report(of controller: Controller) -> ControllerReport? {
        self.now - controller.lastHeard < Self.silence ? controller.report : nil
    }

    func report(of id: UInt64) -> ControllerReport? {
        self.controllers.first { $0.id == id }.flatMap { self.report(of: $0) }
    }

    /// The controller that reports to be the leader. If several do, the one with the highest term.
    var leader: Controller? {
        self.controllers.filter { self.report(of: $0)?.role == "leader" }.max {
            $0.report?.term ?? 0 < $1.report?.term ?? 0
        }
    }

    /// The ids of the controllers that could take over the leadership: the followers whose reports show that they are
    /// healthy. If there are none, returns the controllers without a recent report, whose health is unknown.
    var possibleLeaders: [UInt64] {
        let able = self.controllers.filter { self.report(of: $0)?.couldLead == true }
        return (able.isEmpty ? self.controllers.filter { self.report(of: $0) == nil } : able).map(\.id)
    }

    /// Returns the links of the controller `id` that are disconnected although the controller at the other end is
    /// running.
    func brokenLinks(of id: UInt64) -> [LinkStatus] {
        (self.report(of: id)?.links ?? []).filter { link in
            guard !link.connected else { return false }
            guard id == self.id else { return self.report(of: link.id)?.link(to: id)?.connected == false }
            // The other end may simply have stopped. So the link counts as broken only if a third controller reports
            // that it is still connected to the other end. Ignore reports from just after the link was lost, because
            // the third controller may not have noticed the stop yet.
            let earliest = self.controllers.first { $0.id == link.id }?.lastConnected.map { $0 + Self.silence } ?? .zero
            return self.controllers.contains {
                $0.lastHeard > earliest && self.report(of: $0)?.link(to: link.id)?.connected == true
            }
        }
    }

    var reports: [MemberReport] {
        self.controllers.map { controller in
            guard let report = self.report(of: controller) else {
                let problem = "controller \(self.id) gets no reports from it\(self.linkAddress(of: controller.id))"
                return MemberReport(id: controller.id, address: controller.address, reachable: false, problem: problem)
            }
            return MemberReport(
                id: controller.id,
                address: controller.address,
                reachable: true,
                role: report.role,
                term: report.term,
                version: report.version,
                problem: report.problem,
                isCaughtUp: report.isCaughtUp,
                isStable: report.isStable,
                links: report.links
            )
        }
    }

    /// Explains to operators why this controller may lack a connection to a running member. `nil` if it is connected to
    /// all of them.
    var linkProblem: String? {
        let hasReports = self.controllers.contains { $0.id != self.id && $0.report?.links != nil }
        // Without reports from other controllers, it is unknown which links are broken, so report a problem. The leader
        // is exempt, because it may be the cluster's only voter, which needs no other controller.
        guard hasReports || self.leader?.id == self.id else { return "no other controller has reported its links yet" }
        return self.brokenLinks(of: self.id).first.map { "no link to controller \($0.id) at \($0.address)" }
    }

    mutating func setMembers(_ members: [ClusterController], now: Uptime, linkFailure: (UInt64) -> String?) {
        self.controllers = members.map { member in
            var controller =
                self.controllers.first { $0.id == member.id }
                ?? Controller(id: member.id, address: member.address, lastHeard: now)
            controller.linkFailure = member.id == self.id ? nil : linkFailure(member.id)
            if controller.linkFailure == nil { controller.lastConnected = now }
            return controller
        }
    }

    /// Stores a report, which can be this controller's own.
    ///
    /// - Parameter date: this controller's wall clock when the report arrived, in seconds since 1970.
    mutating func receive(_ report: ControllerReport, from id: UInt64, date: Double, now: Uptime) {
        guard let index = self.controllers.firstIndex(where: { $0.id == id }) else { return }
        // Add the operations since the previous report to the current period. Skip this if the previous report is more
        // than a period old, because the operations could then belong to earlier periods.
        if let previous = self.controllers[index].report, now - self.controllers[index].lastHeard <= History.period {
            // The totals begin again at zero when a worker restarts.
            let new = report.totals.combined(with: previous.totals) { $0 >= $1 ? $0 - $1 : $0 }
            self.history.current = self.history.current.combined(with: new, +)
        }
        self.controllers[index].report = report
        self.controllers[index].lastHeard = now
        self.controllers[index].clockOffset = report.date - date
        if let leader = report.leader, let term = report.term, term > self.history.leaders.last?.term ?? 0 {
            self.history.leaders =
                self.history.leaders.suffix(History.leaderLimit - 1) + [.init(leader: leader, term: term, time: now)]
        }
    }

    /// Replaces this controller's history with that of another controller, if the other history reaches further back.
    mutating func receive(_ history: History, now: Uptime) {
        self.hasReceivedHistory = true
        if history.periods.count > self.history.periods.count { (self.history, self.historyChanged) = (history, now) }
    }

    /// Updates the history and the alarms. An alarm that was already active keeps its value of `since`.
    mutating func advance(to now: Uptime) {
        self.now = now
        if now >= self.history.currentStart + History.period { self.historyChanged = now }
        self.history.advance(to: now)
        let free = self.monitoredLeases.filter { $0.tenureSeconds == nil }.map(\.setting)
        self.freeSince = Dictionary(free.map { ($0, self.freeSince[$0] ?? now) }) { first, _ in first }
        let starts = Dictionary(self.alarms.map { ($0.key, $0.since) }) { first, _ in first }
        self.alarms = self.findAlarms().map { alarm in
            var alarm = alarm
            alarm.since = starts[alarm.key] ?? alarm.since
            return alarm
        }
    }
}
