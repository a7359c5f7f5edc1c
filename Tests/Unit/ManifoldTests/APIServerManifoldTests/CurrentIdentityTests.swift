import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire
import Testing

@testable import HoldfastManifolds

@Suite(.timeLimit(.minutes(1))) struct CurrentIdentityTests {
    @Test("reading the current identity fails while none is provided, and then returns the provided one")
    func start() throws {
        let agent = try TestServices()
        let source = Deferred<ControllerIdentity>.standalone()
        let error = #expect(throws: Verdict.self) { _ = try CurrentIdentity(from: source.handle) }
        guard case .park = error else {
            Issue.record("\(String(describing: error))")
            return
        }
        source.set(agent.identity)
        #expect(try CurrentIdentity(from: source.handle).value.serverTLS === agent.identity.serverTLS)
    }

    @Test("new connections use the new identity, and existing connections keep the old one")
    func renewal() async throws {
        let server = try await RunningServer(TestServices(leases: FakeLeases(), raft: FakeRaftService.leading()))
        let old = server.agent
        let client = try await server.client()
        _ = try await client.logIn(old.setAccount("user-a", .admin), as: "user-a")
        // The new identity is from another cluster, with other certificates and accounts. So the server must reject the
        // old token and the old certificates on new connections.
        let new = try TestServices()
        await server.use(new.identity)

        let next = try await server.client(trusting: new.bootstrap)
        await #expect(throws: RPCFailure.wrongCredentials) { _ = try await next.logIn(old.token) }
        let welcome = try await next.logIn(new.token)
        #expect(welcome["controller-tag"] == .string("controller-\(new.identity.clusterID)"))
        await #expect(throws: RPCConnectError.self) { _ = try await server.client() }
        #expect(try await server.rejection("/peer", new.identities[1].peerTLS) == 503)
        await #expect(throws: RPCConnectError.self) {
            _ = try await server.rejection("/peer", old.identities[1].peerTLS)
        }

        _ = try await client.lease("Claim", ["leases": [["lease": "db", "holder": "a", "duration-ms": 30_000]]])
        #expect(client.isOpen)
        for client in [client, next] { await client.close() }
        try await server.end()
    }

    @Test("the server keeps using the last identity after it is withdrawn")
    func gone() async throws {
        let server = try await RunningServer(TestServices())
        let client = try await server.loggedIn()
        server.agent.setIdentity(nil)
        let next = try await server.loggedIn()
        #expect(client.isOpen)
        let new = try TestServices()
        await server.use(new.identity)
        server.agent.setIdentity(nil)
        let last = try await server.client(trusting: new.bootstrap)
        _ = try await last.logIn(new.token)
        for client in [client, next, last] { await client.close() }
        try await server.end()
    }
}

extension RunningServer {
    /// Provides `identity` and returns after the server has switched to it.
    fileprivate func use(_ identity: ControllerIdentity) async {
        self.agent.setIdentity(identity)
        while self.agent.services.identity.serverTLS !== identity.serverTLS { await Task.yield() }
    }
}
