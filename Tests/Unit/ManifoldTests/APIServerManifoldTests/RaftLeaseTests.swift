import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOPosix
import Testing

@testable import HoldfastManifolds

@Suite(.timeLimit(.minutes(1))) struct RaftLeaseTests {
    private static let granted = OperationResult.granted(
        Grant(holder: "a", token: FencingToken(1), remainingMilliseconds: 30_000)
    )

    /// Starts an API server, and logs in to it as controller 2. By default, the server runs on the leader.
    private func peer(
        _ operations: any OperationHub,
        raft: FakeRaftService = .leading()
    ) async throws -> (server: RunningServer, client: RPCClient) {
        let server = try await RunningServer(TestServices(raft: raft, operations: operations))
        let client = try await RPCClient.connect(
            host: "127.0.0.1",
            port: server.port,
            tls: server.agent.identities[1].peerTLS,
            group: MultiThreadedEventLoopGroup.singleton
        )
        _ = try await client.logIn("", as: "controller-2")
        return (server, client)
    }

    @Test("a controller can log in only with its own certificate")
    func logins() async throws {
        let (server, client) = try await self.peer(HeldOperations())
        let plain = try await server.client()
        for tag in ["controller-2", "controller-1"] {
            await #expect(throws: RPCFailure.self) { try await plain.logIn(server.agent.token, as: tag) }
        }
        _ = try await plain.logIn(server.agent.token, as: "machine-0")
        await #expect(throws: RPCFailure.self) { try await self.apply(plain, ["claim"]) }
        let other = try await RPCClient.connect(
            host: "127.0.0.1",
            port: server.port,
            tls: server.agent.identities[1].peerTLS,
            group: MultiThreadedEventLoopGroup.singleton
        )
        await #expect(throws: RPCFailure.self) { try await other.logIn("", as: "controller-3") }
        for client in [client, plain, other] { await client.close() }
        try await server.end()
    }

    @Test("ApplyLease submits nothing on a controller that is not the leader")
    func notLeader() async throws {
        let operations = HeldOperations()
        let raft = FakeRaftService(
            status: RaftStatus(
                id: 1,
                role: .follower,
                term: 1,
                commitIndex: 0,
                appliedIndex: 0,
                leader: Leader(id: 3, address: "c:1"),
                isServing: false
            )
        )
        let (server, client) = try await self.peer(operations, raft: raft)
        let juju = try await self.apply(client, ["claim", "extend"])
        #expect(juju["results"]?.array?.map { $0["error"]?["code"]?.string } == ["not leader", "not leader"])
        #expect(operations.submitted == 0)
        await client.close()
        try await server.end()
    }

    private func apply(_ client: RPCClient, _ operations: [String]) async throws -> JSONValue {
        try await client.call(
            facade: "RaftLease",
            version: 2,
            method: "ApplyLease",
            params: ["commands": .array(operations.map { Self.juju($0) })]
        )
    }

    private static func juju(_ operation: String) -> JSONValue {
        [
            "version": 1, "operation": .string(operation), "namespace": "application-leadership", "model-uuid": "m",
            "lease": "mysql", "holder": "mysql/0", "duration": 30_000_000_000,
            "old-time": "0001-01-01T00:00:00Z", "new-time": "0001-01-01T00:00:00Z",
        ]
    }

    @Test("guarantee 2: ApplyLease returns an error for an extension of a lease that an operator has revoked")
    func revoking() async throws {
        let operations = HeldOperations()
        let (server, client) = try await self.peer(operations)
        async let answer = self.apply(client, ["extend", "revoke"])
        let first = await operations.held(1)
        first[0].reply(.applied(.revoking(remainingMilliseconds: 9), index: 5))
        let second = await operations.held(2)
        second[1].reply(.applied(.revoking(remainingMilliseconds: 9), index: 6))
        let results = try await answer["results"]?.array ?? []
        #expect(results.map { $0["error"]?["info"]?["type"]?.string } == ["lease-invalid", nil])
        await client.close()
        try await server.end()
    }

    @Test("ApplyLease runs Juju's commands one after another and returns Juju's errors")
    func juju() async throws {
        let operations = HeldOperations()
        let (server, client) = try await self.peer(operations)
        async let answer = self.apply(client, ["claim", "setTime", "extend", "revoke"])
        let first = await operations.held(1)
        #expect(operations.submitted == 1)
        first[0].reply(.applied(Self.granted, index: 5))
        let second = await operations.held(2)
        second[1].reply(
            .applied(.held(by: Grant(holder: "b", token: FencingToken(1), remainingMilliseconds: 1)), index: 6)
        )
        let third = await operations.held(3)
        third[2].reply(.applied(.notHeld, index: 7))
        let results = try await answer["results"]?.array ?? []
        #expect(results.map { $0["error"]?["info"]?["type"]?.string } == [nil, nil, "lease-held", "lease-invalid"])
        #expect(results[0]["error"] == nil && results[1]["error"] != nil)
        await client.close()
        try await server.end()
    }
}
