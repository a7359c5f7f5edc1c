import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire
import NIOCore

extension Facade {
    /// `Pinger` version 1. Agents call it regularly to keep their connection open.
    static let pinger = Facade(
        name: "Pinger",
        version: 1,
        audience: .everyone,
        methods: [
            "Ping": .immediate { call throws(RPCFailure) in
                call.pinged()
                return [:]
            }
        ]
    )

    /// `Cluster` version 1. It returns the members of the cluster, and the Raft status of this controller. While Raft
    /// is not running, the role is `unknown`.
    static let cluster = Facade(
        name: "Cluster",
        version: 1,
        audience: .everyone,
        typedMethods: [.immediate(API.status) { $0.services.clusterStatus(for: $0.client) }]
    )

    /// `Overview` version 1, with which the dashboard follows the state of all controllers.
    static let overview = Facade(
        name: "Overview",
        version: 1,
        audience: .users,
        role: .user,
        methods: [
            "Next": .task(.wait) { call async throws(RPCFailure) in
                let cursor = try Fields(call.parameters, knowing: ["after"])
                    .whole("after", in: 0...LeaseCallLimits.largestInteger, unit: "milliseconds")
                try await call.waitForScanBudget(call.client.quota.scans)
                let json = await call.services.clusterReports?.current?.next(
                    after: cursor,
                    showsErrors: call.client.operatesCluster
                ) { call.client.models.find($0) != nil }
                guard let json else {
                    throw .tryAgain("the worker cluster-reports does not run", retryAfter: nil)
                }
                _ = call.client.quota.scans?.charge(json.count)
                return .text(ByteBuffer(bytes: json))
            }
        ]
    )
}

extension APIServices {
    fileprivate func clusterStatus(for client: APIClient) -> ClusterStatus {
        let health = self.health
        // Report alarms only to accounts with at least the role `user`. The accounts of Juju's units have a lower role,
        // and cannot see the dashboard either.
        let clusterReports = client.role.includes(.user) ? self.clusterReports?.current : nil
        let alarms = clusterReports?.alarms(showsErrors: client.operatesCluster) { client.models.find($0) != nil }
        let status = self.raft.current?.status
        let identity = self.identity
        return ClusterStatus(
            id: identity.id,
            address: identity.address,
            clusterID: identity.clusterID,
            version: self.version,
            role: (status?.role ?? .unknown).rawValue,
            term: status?.term ?? 0,
            commitIndex: status?.commitIndex ?? 0,
            appliedIndex: status?.appliedIndex ?? 0,
            leader: status?.leader.map { MemberAddress(id: $0.id, address: $0.address) },
            problem: health.problem,
            canServe: health.canServe,
            isCaughtUp: status?.isCaughtUp == true && health.outages.isEmpty,
            isStable: status?.isStable == true,
            controllers: identity.controllers.map {
                MemberAddress(id: $0.id, address: $0.address, peerAddress: $0.peerAddress)
            },
            standbys: status?.standbys,
            lastID: identity.members.current.lastID,
            links: self.clusterReports?.current?.linkStatuses,
            reports: self.clusterReports?.current?.reports,
            alarms: alarms,
            closed: self.raft.current?.read { $0.closed }?.advice
        )
    }
}
