import ClusterIdentity
import Consensus
import DependencyEngine
import HoldfastResources
import JSON
import Leases
import NIOCore
import RPC
import RPCServer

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
        methods: [
            "Status": .immediate { call throws(RPCFailure) in
                _ = try Fields(call.parameters, knowing: [])
                return call.services.clusterStatus
            }
        ]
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
                let showsErrors = call.client.operatesCluster
                guard let json = await call.services.overview?.current?.next(after: cursor, showsErrors: showsErrors)
                else {
                    throw .tryAgain("the worker overview does not run", retryAfter: 1_000)
                }
                _ = call.client.quota.scans?.charge(json.count)
                return .text(ByteBuffer(bytes: json))
            }
        ]
    )
}

extension APIServices {
    fileprivate var clusterStatus: JSONValue {
        let status = self.raft.current?.status
        let identity = self.identity
        var answer: JSONObject = [
            "id": .int(Int64(clamping: identity.id)), "address": .string(identity.address),
            "role": .string((status?.role ?? .unknown).rawValue), "term": .int(Int64(clamping: status?.term ?? 0)),
            "commit-index": .int(Int64(clamping: status?.commitIndex ?? 0)),
            "applied-index": .int(Int64(clamping: status?.appliedIndex ?? 0)),
            "controllers": .array(
                identity.controllers.map { Self.controller($0.id, $0.address, peerAddress: $0.peerAddress) }
            ),
            "cluster-id": .string(identity.clusterID), "version": .string(self.version),
        ]
        answer["problem"] = status?.health.problem.map(JSONValue.string)
        answer["caught-up"] = .bool(status?.isCaughtUp == true)
        answer["stable"] = .bool(status?.isStable == true)
        answer["standbys"] = status.map { .array($0.standbys.compactMap(JSONValue.number)) }
        answer["links"] = self.overview?.current.map { .array($0.linkStatuses.map(\.json)) }
        answer["reports"] = self.overview?.current.flatMap { try? JSONValue.parse($0.statuses) }
        answer["last-id"] = identity.members.current.lastID.map { .int(Int64(clamping: $0)) }
        if let leader = status?.leader { answer["leader"] = Self.controller(leader.id, leader.address) }
        return .object(answer)
    }

    private static func controller(_ id: UInt64, _ address: String, peerAddress: String? = nil) -> JSONValue {
        var controller: JSONObject = ["id": .int(Int64(clamping: id)), "address": .string(address)]
        controller["peer-address"] = peerAddress.map(JSONValue.string)
        return .object(controller)
    }
}
