import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

/// The state of one controller, as the controller reports it.
public struct ControllerStatus: Sendable, Hashable {
    /// The address in the configuration, as `host:port`.
    public var address: String
    /// Whether the controller answered. If not, only `address`, `problem` and possibly `id` are set.
    public var isReachable = false
    /// The controller's id in the cluster.
    public var id: UInt64?
    /// The controller's role in Raft, such as `leader` or `follower`. `unknown` if the controller did not answer, or if
    /// its Raft worker does not run.
    public var role = "unknown"
    /// The current Raft term.
    public var term: UInt64?
    /// The index of the last committed log entry.
    public var commitIndex: UInt64?
    /// The index of the last applied log entry.
    public var appliedIndex: UInt64?
    /// The id of the current leader.
    public var leaderID: UInt64?
    /// The address of the current leader.
    public var leaderAddress: String?
    /// The cluster's id.
    public var clusterID: String?
    /// The controller's version.
    public var version: String?
    /// Why the controller did not answer, or the problem that it reports, such as a slow disk.
    public var problem: String?
    /// The ids of all controllers of the cluster, by address.
    var memberIDs: [String: UInt64] = [:]
    /// Whether the members of the cluster have ever changed.
    var hasChangedMembers = false
    /// The statuses of all members, as they have reported them to this controller.
    var reports: [ControllerStatus] = []
    /// Whether the status has come through a shared address, such as that of a load balancer.
    package var isBehindBalancer = false
    /// Whether the controller can grant claims.
    var canServe = false
    /// Whether the controller has caught up with the leader's Raft log, and its own workers are running.
    var isCaughtUp = false
    /// False for some time after the controller has crashed or stalled.
    var isStable = true
    /// The addresses of the members to which the controller has no link, by id. `nil` if it does not report its links.
    var missingLinks: [UInt64: String]?
    /// The members that do not vote.
    var standbys: [UInt64] = []
    /// The alarms of the whole cluster, as this controller sees them. `nil` if it has not reported them.
    var alarms: [AlarmSummary]?
    /// Why a restored cluster grants nothing yet, according to this controller's replica.
    var closed: String?
    /// Whether the controller has refused the client's account or token.
    var hasRefusedLogin = false

    /// Creates the status of a controller that has not answered yet.
    public init(address: String) { self.address = address }

    /// The statuses of all members, built from the reports that this controller has received. The role `leader` goes to
    /// the member that this controller's own status names as the leader, because that status is newer than the reports.
    fileprivate var wholeCluster: [ControllerStatus] {
        self.reports.map { report in
            var status = report.id == self.id ? self : report
            (status.address, status.isBehindBalancer) = (report.address, self.isBehindBalancer)
            if status.id == self.leaderID {
                status.role = "leader"
            } else if status.role == "leader" {
                status.role = "unknown"
            }
            return status
        }
    }

    fileprivate init(address: String, _ status: ClusterStatus) {
        self.address = address
        self.isReachable = true
        self.id = status.id
        self.role = status.role
        self.term = status.term
        self.commitIndex = status.commitIndex
        self.appliedIndex = status.appliedIndex
        self.leaderID = status.leader?.id
        self.leaderAddress = status.leader?.address
        self.clusterID = status.clusterID
        self.version = status.version
        self.problem = status.problem
        self.hasChangedMembers = status.lastID != nil
        self.canServe = status.canServe
        self.isCaughtUp = status.isCaughtUp
        self.isStable = status.isStable
        self.standbys = status.standbys ?? []
        self.alarms = status.alarms
        self.closed = status.closed
        self.missingLinks = status.links.map(Self.missing)
        self.reports = (status.reports ?? []).map(ControllerStatus.init)
        for member in status.controllers { self.memberIDs[member.address] = member.id }
    }

    private init(_ report: MemberReport) {
        self.address = report.address
        self.isReachable = report.reachable
        self.id = report.id
        self.role = report.role ?? "unknown"
        self.term = report.term
        self.version = report.version
        self.problem = report.problem
        self.canServe = report.isCaughtUp == true && report.problem == nil
        self.isCaughtUp = report.isCaughtUp == true
        self.isStable = report.isStable != false
        self.missingLinks = report.links.map(Self.missing)
    }

    private static func missing(_ links: [LinkStatus]) -> [UInt64: String] {
        Dictionary(links.filter { !$0.connected }.map { ($0.id, $0.address) }) { first, _ in first }
    }
}

extension LeaseClient {
    /// Requests the status of all controllers at the same time, and returns it in the order of the configuration.
    ///
    /// If the cluster's members have ever changed, the result instead contains the current members, in the order of
    /// their ids. For a controller that the configuration does not list, the result contains the status that it last
    /// reported to the other controllers. That status can be up to three seconds old.
    public func controllerStatuses() async -> [ControllerStatus] {
        var statuses = await [ControllerStatus].ofAllRunningMembers {
            await self.memberStatuses()
        } pause: {
            try? await self.loop.sleep(for: $0)
        }
        let running = statuses.filter(\.isReachable).compactMap(\.id)
        for (index, status) in statuses.enumerated() {
            let broken = running.compactMap { id in status.missingLinks?[id].map { "controller \(id) at \($0)" } }
            guard !broken.isEmpty else { continue }
            statuses[index].problem =
                (status.problem.map { "\($0), and " } ?? "")
                + "it has no link to \(broken.joined(separator: " or to "))"
        }
        return statuses
    }

    private func memberStatuses() async -> [ControllerStatus] {
        var statuses = await self.statuses(of: self.configuration.controllers)
        // If the addresses lead to different clusters, return all statuses unchanged. The code below uses the member
        // list of one cluster, which would hide the conflict.
        guard statuses.clusterConflict == nil else { return statuses }
        if let first = statuses.first(where: { $0.isBehindBalancer && !$0.reports.isEmpty }) {
            return first.wholeCluster
        }
        if let newest = statuses.filter(\.hasChangedMembers).max(by: { $0.appliedIndex ?? 0 < $1.appliedIndex ?? 0 }) {
            let members = newest.memberIDs
            statuses.removeAll { members[$0.address] == nil && !members.values.contains($0.id ?? 0) }
            let missing = members.filter { member in
                !statuses.contains { $0.address == member.key || $0.id == member.value }
            }
            statuses += await self.statuses(of: Array(missing.keys))
            for index in statuses.indices {
                statuses[index].id = statuses[index].id ?? members[statuses[index].address]
            }
            return statuses.sorted { $0.id ?? 0 < $1.id ?? 0 }
        }
        // If a controller does not answer, take its id from the responses of the other controllers.
        let ids = statuses.reduce(into: [:]) { $0.merge($1.memberIDs) { first, _ in first } }
        for index in statuses.indices { statuses[index].id = statuses[index].id ?? ids[statuses[index].address] }
        let reported = statuses.first { $0.reports.count > statuses.count }?.wholeCluster ?? []
        return statuses + reported.filter { other in !statuses.contains { $0.id == other.id } }
    }

    private func statuses(of addresses: [String]) async -> [ControllerStatus] {
        await withTaskGroup(of: (Int, ControllerStatus).self) { group in
            for (index, address) in addresses.enumerated() {
                group.addTask { (index, await self.status(of: address)) }
            }
            return await group.reduce(into: addresses.map { ControllerStatus(address: $0) }) { $0[$1.0] = $1.1 }
        }
    }

    private func status(of address: String) async -> ControllerStatus {
        do {
            let connection = try await self.connector.connect(through: address)
            let response = try await connection.call(API.status, NoFields(), timeout: LeaseClient.defaultTimeout)
            await connection.close()
            var status = ControllerStatus(address: address, response)
            status.isBehindBalancer = connection.isShared
            return status
        } catch {
            var status = ControllerStatus(address: address)
            status.problem = "\(error)"
            status.hasRefusedLogin = (error as? LeaseClientError)?.code == .unauthorized
            return status
        }
    }

    /// Opens a separate connection to one controller. Close it when you no longer need it.
    ///
    /// - Parameter name: the controller's id, address or host name.
    /// - Throws: `LeaseClientError` or `CancellationError`. The code is `unreachable` if no controller answers, and
    ///   `configuration` unless exactly one controller has this name.
    public func controller(_ name: String) async throws -> ControllerConnection {
        if (try? HostAndPort(name)) != nil { return try await self.connect(toMember: name) }
        return try await self.connect(toMember: self.controllerStatuses().member(name).address)
    }

    /// Connects to the controller with this address. If the client uses a load balancer, first tries to reach the
    /// controller through the balancer.
    private func connect(toMember address: String) async throws -> ControllerConnection {
        let configured = self.configuration.controllers
        // Keep the connections to the wrong controllers open during the search. A balancer that prefers the controller
        // with the fewest connections then chooses a different one next.
        var others: [ControllerConnection] = []
        while others.count < 20, !configured.contains(address),
            self.connector.hasSharedAddress.withLock({ $0 }) == true,
            let connection = try? await self.connector.connect(through: configured[others.count % configured.count])
        {
            let status = try await connection.call(API.status, NoFields(), timeout: LeaseClient.defaultTimeout)
            if status.address == address { return connection }
            others.append(connection)
        }
        do { return try await self.connector.connect(to: address) } catch let error as LeaseClientError
            where error.code == .unreachable && !others.isEmpty
        {
            throw LeaseClientError(
                .unreachable,
                "this needs the controller \(address), but the configured addresses lead to others. If you forward a port, forward that controller's instead (\(error.message))"
            )
        }
    }

    /// Opens a separate connection to the leader. Close it when you no longer need it.
    ///
    /// - Throws: `LeaseClientError`, with the code `unreachable` if there is no leader, or `CancellationError`.
    public func leader() async throws -> ControllerConnection {
        let statuses = await self.controllerStatuses()
        if let address = statuses.leader?.address ?? statuses.compactMap(\.leaderAddress).first {
            return try await self.connect(toMember: address)
        }
        let problem = statuses.first { !$0.isReachable }?.problem.map { ": \($0)" } ?? ""
        throw LeaseClientError(.unreachable, "the cluster has no leader at the moment\(problem)")
    }
}

extension [ControllerStatus] {
    /// Reads the statuses again and again until no running member appears to be down, but at most six times.
    ///
    /// Behind a load balancer, all statuses come from the one controller that answers. A running member appears to be
    /// down if that controller has no link to it, or has just started and has no report from it yet. The next call may
    /// reach another controller, and reports arrive once a second.
    static func ofAllRunningMembers(read: () async -> Self, pause: (Duration) async -> Void) async -> Self {
        var statuses = await read()
        for attempt in 1...5 where statuses.hidesRunningMember {
            if attempt > 1 { await pause(.milliseconds(600)) }
            statuses = await read()
        }
        return statuses
    }

    private var hidesRunningMember: Bool {
        self.contains { member in
            member.isBehindBalancer && !member.isReachable
                && self.contains { $0.missingLinks?.keys.contains(member.id ?? 0) == false }
        }
    }

    /// The controller that reports the role `leader`. During a change of leader, two controllers can report this role.
    /// The result is then the one with the higher term.
    package var leader: ControllerStatus? { self.filter { $0.role == "leader" }.max { $0.term ?? 0 < $1.term ?? 0 } }
}
