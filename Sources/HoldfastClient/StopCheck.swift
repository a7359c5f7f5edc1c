package import HoldfastUtilities

/// Whether the cluster keeps working if one controller stops.
package enum StopCheck: Equatable {
    case safe
    case notYet(String)
    /// The controller cannot be stopped safely, and waiting will not change that. The text gives the reason.
    case impossible(String)

    /// Checks whether the controller `id` can stop. It can if there is a leader, and enough other voters remain to form
    /// a majority. These voters must have caught up, be stable, and all have links to each other.
    package init(stopping id: UInt64, in statuses: [ControllerStatus]) {
        let answered = statuses.filter { !$0.memberIDs.isEmpty }
        guard let newest = answered.leader ?? answered.max(by: { $0.appliedIndex ?? 0 < $1.appliedIndex ?? 0 }) else {
            self = .notYet(statuses.first?.problem ?? "no controller answers")
            return
        }
        let members = Set(newest.memberIDs.values)
        let voters = members.subtracting(newest.standbys)
        let majority = voters.count / 2 + 1
        let others = voters.subtracting([id]).sorted().compactMap { id in
            statuses.first { $0.id == id && $0.isReachable } ?? statuses.first { $0.id == id }
        }
        if !members.contains(id) {
            self = .impossible("it is not a member: 'holdfast status' shows all")
        } else if members.count <= 2, voters.contains(id) {
            self = .impossible(
                "a cluster needs three controllers to work without one: see 'Add a controller' in maintenance.md"
            )
        } else if statuses.leader != nil,
            Self.hasConnectedGroup(of: majority, in: others.filter { $0.isReady && $0.isStable })
        {
            self = .safe
        } else {
            let problems = statuses.filter { $0.id != id }.compactMap { status in
                status.obstacle.map { "controller \(status.id.map { "\($0)" } ?? status.address): \($0)" }
            }
            self = .notYet(
                problems.isEmpty ? "the others have no leader or no majority" : problems.joined(separator: "; ")
            )
        }
    }

    /// Whether there are `count` controllers that all have links to each other.
    private static func hasConnectedGroup(of count: Int, in statuses: [ControllerStatus]) -> Bool {
        count == 0
            || statuses.indices.contains {
                self.hasConnectedGroup(of: count - 1, in: statuses[($0 + 1)...].filter(statuses[$0].hasLink))
            }
    }
}

extension [ControllerStatus] {
    /// Returns a message if the client is configured with three or more controller addresses, but only one or two
    /// controllers have joined the cluster. Returns nil otherwise.
    package func missingFounders(of addresses: [String]) -> String? {
        let members = self.map(\.memberIDs.count).max() ?? 0
        guard addresses.count >= 3, (1...2).contains(members) else { return nil }
        return "only \(members) of the \(addresses.count) controllers in the client's file have joined"
    }
}

extension ControllerStatus {
    fileprivate var isReady: Bool {
        self.isReachable && ["leader", "follower"].contains(self.role) && self.isCaughtUp
    }

    /// Why this controller cannot be relied on to keep the cluster running while another controller is stopped. Nil if
    /// it can be relied on, and so counts towards the remaining majority.
    fileprivate var obstacle: String? {
        if let problem = self.problem { return problem }
        if !self.isReady {
            return self.role == "standby" ? "it does not vote yet" : "it has not caught up with a leader"
        }
        if !self.isStable { return "it has recently crashed or stalled" }
        return self.missingLinks == nil ? "it does not report its links" : nil
    }

    /// Whether this controller has a link to `other`. At least one of the two must report its links, and neither may
    /// report this link as missing.
    fileprivate func hasLink(to other: ControllerStatus) -> Bool {
        (self.missingLinks ?? other.missingLinks) != nil && self.missingLinks?[other.id ?? 0] == nil
            && other.missingLinks?[self.id ?? 0] == nil
    }
}

/// Records the results of repeated `StopCheck`s, and decides when the result has been `safe` for long enough to stop
/// the controller.
package struct SafePeriod {
    /// A controller needs this long to notice that a link drops all packets.
    private static let detectionTime = Duration.seconds(6)
    /// Controllers pass on the statuses of other controllers. Such a status can be up to this old.
    private static let reportDelay = Duration.milliseconds(4_500)

    /// When the current series of `safe` results began. Nil if the latest result was not `safe`.
    private var start: Uptime?

    package init() {}

    /// Records a result, and returns whether the controller can stop.
    ///
    /// - Parameter isIndirect: whether some controllers are known only from the reports of others.
    package mutating func isComplete(after check: StopCheck, isIndirect: Bool, requested: Uptime, now: Uptime) -> Bool {
        self.start = check == .safe ? self.start ?? now : nil
        return self.start.map { requested >= $0 + Self.detectionTime + (isIndirect ? Self.reportDelay : .zero) }
            ?? false
    }
}
