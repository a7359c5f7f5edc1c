import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOCore
import NIOPosix
import NIOSSL
import Testing

@testable import HoldfastManifolds

@Suite(.timeLimit(.minutes(1))) struct APIServerTests {
    private let claim: JSONValue = ["lease": "db", "holder": "a", "duration-ms": 30_000]

    @Test("a client that has logged in over TLS can claim a lease")
    func claims() async throws {
        let server = try await RunningServer(TestServices(leases: FakeLeases()))
        let client = try await server.loggedIn()
        let answer = try await client.lease("Claim", ["leases": [self.claim]])
        #expect(answer["results"]?.array?.first?["outcome"] == "applied")
        await client.close()
        try await server.end()
    }

    @Test("the durations of all calls are recorded for each method, and those of unknown methods as other")
    func times() async throws {
        let server = try await RunningServer(TestServices(leases: FakeLeases()))
        let client = try await server.loggedIn()
        for _ in 0..<3 { _ = try await client.lease("Claim", ["leases": [self.claim]]) }
        await #expect(throws: RPCFailure.self) { _ = try await client.lease("Claim", ["leases": 5]) }
        await #expect(throws: RPCFailure.self) {
            _ = try await client.call(facade: "Metered", version: 1, method: "Metered", params: [:])
        }
        let statistics = server.worker.output.statistics
        let claims = try #require(statistics.times.first { $0.facade == "Lease" && $0.method == "Claim" })
        #expect(claims.version == 1 && claims.seconds.count == 4)
        #expect(claims.seconds.sum > 0 && claims.seconds.bounds == Distribution.callSeconds)
        #expect(statistics.times.first { $0.facade == "other" }?.seconds.count == 1)
        #expect(statistics.times.first { $0.facade == "Admin" }?.seconds.count == 1)
        // Each method appears once in `times`, and the counts in `times` add up to the number of calls.
        #expect(Set(statistics.times.map { [$0.facade, $0.method] }).count == statistics.times.count)
        #expect(statistics.times.reduce(0) { $0 + $1.seconds.count } == statistics.calls.reduce(0) { $0 + $1.count })
        await client.close()
        try await server.end()
    }

    @Test("invalid requests return errors and leave the connection open")
    func badInput() async throws {
        let server = try await RunningServer(TestServices(leases: FakeLeases(), raft: FakeRaftService.leading()))
        let client = try await server.client("/model/\(server.agent.identity.model)/api")
        await #expect(throws: RPCFailure.wrongCredentials) { _ = try await client.logIn("wrong") }
        _ = try await client.logIn(server.agent.token)
        let bad: [(facade: String, version: Int, method: String, parameters: JSONValue, code: String)] = [
            ("Admin", 3, "Login", [:], ""),
            ("Nonsense", 1, "Claim", [:], "not implemented"),
            ("Lease", 9, "Claim", [:], "not implemented"),
            ("Lease", 1, "Steal", [:], "not implemented"),
            ("Lease", 1, "Claim", ["colour": "red"], "not valid"),
            ("Lease", 1, "Claim", ["leases": 5], "not valid"),
            ("Lease", 1, "Claim", ["leases": .array(Array(repeating: self.claim, count: 1_001))], "not valid"),
            ("Lease", 1, "Claim", ["leases": [], "timeout-ms": 1e300], "not valid"),
            ("Engine", 1, "Fail", ["name": "raft"], "forbidden"),
        ]
        for (facade, version, method, parameters, code) in bad {
            let error = await #expect(throws: RPCFailure.self) {
                _ = try await client.call(facade: facade, version: version, method: method, params: parameters)
            }
            #expect(error?.code == code)
        }
        let answer = try await client.lease(
            "Claim",
            [
                "leases": [
                    ["lease": "", "holder": "a", "duration-ms": 30_000],
                    ["lease": .string(String(repeating: "x", count: 10_240)), "holder": "a", "duration-ms": 30_000],
                    ["lease": "db", "holder": "a", "duration-ms": -30_000],
                    ["lease": "db", "holder": "a", "duration-ms": 1e30],
                    ["lease": "db", "holder": "a", "duration-ms": 30_000, "colour": "red"],
                    self.claim,
                ]
            ]
        )
        let results = try #require(answer["results"]?.array)
        #expect(results.prefix(5).allSatisfy { $0["error"]?["code"] == "not valid" })
        #expect(results.last?["outcome"] == "applied")
        #expect(client.isOpen)
        await client.close()
        try await server.end()
    }

    @Test("a login to an unknown model returns the error model not found")
    func unknownModel() async throws {
        let server = try await RunningServer(TestServices(leases: FakeLeases()))
        let client = try await server.client("/model/0000/api")
        let error = await #expect(throws: RPCFailure.self) { _ = try await client.logIn(server.agent.token) }
        #expect(error?.code == "model not found")
        await client.close()
        try await server.end()
    }

    @Test("a connection stays open while the lease manager and Raft are unavailable")
    func leasesGoAndCome() async throws {
        let agent = try TestServices(leases: FakeLeases(), raft: FakeRaftService.leading())
        let server = try await RunningServer(agent)
        let client = try await server.loggedIn()
        _ = try await client.lease("Claim", ["leases": [self.claim]])
        agent.setLeases(nil)
        agent.setRaft(nil)
        let without = try await client.lease("Claim", ["leases": [self.claim], "timeout-ms": 1])
        #expect(without["results"]?.array?.first?["reason"] == "try-again")
        let status = try await client.call(facade: "Cluster", version: 1, method: "Status")
        #expect(status["role"] == "unknown")
        agent.setLeases(FakeLeases())
        let with = try await client.lease("Claim", ["leases": [self.claim]])
        #expect(with["results"]?.array?.first?["outcome"] == "applied")
        await client.close()
        try await server.end()
    }

    @Test("closing a connection cancels its waits", .timeLimit(.minutes(1)))
    func waitEnds() async throws {
        let leases = FakeLeases { $0.isFree = nil }
        let server = try await RunningServer(TestServices(leases: leases))
        let client = try await server.loggedIn()
        async let wait = failure {
            try await client.lease("Wait", ["leases": [["lease": "db"]], "timeout-ms": 3_600_000])
        }
        _ = await leases.waits.first { _ in true }
        await client.close()
        while leases.callers.contains(where: { !$0.isCancelled }) { await Task.yield() }
        // The call fails because the client has closed its connection. This error is not an `RPCFailure`, so `wait` is
        // `nil`.
        #expect(await wait == nil)
        try await server.end()
    }

    @Test("draining ends waits and rejects new calls, and stopping closes the connections")
    func drains() async throws {
        let leases = FakeLeases { $0.isFree = nil }
        let server = try await RunningServer(TestServices(leases: leases))
        let client = try await server.loggedIn()
        async let wait = failure {
            try await client.lease("Wait", ["leases": [["lease": "db"]], "timeout-ms": 3_600_000])
        }
        _ = await leases.waits.first { _ in true }
        server.drain()
        #expect(await wait?.code == "try again")
        let rejection = await #expect(throws: RPCFailure.self) { _ = try await client.lease("List", [:]) }
        #expect(rejection?.code == "try again")
        #expect(client.isOpen)
        try await server.end()
        try await client.closeFuture.get()
        await #expect(throws: RPCConnectError.self) { _ = try await server.client() }
    }

    @Test("the error for a port that is in use contains the port number")
    func portInUse() async throws {
        let server = try await RunningServer(TestServices())
        let error = await #expect(throws: (any Error).self) {
            _ = try await RunningServer(server.agent) { $0.port = server.port }
        }
        #expect("\(error.map { "\($0)" } ?? "")".contains("\(server.port)"))
        try await server.end()
    }

    @Test("the worker fails and closes its connections when its listening socket is closed")
    func portLost() async throws {
        let server = try await RunningServer(TestServices())
        let client = try await server.loggedIn()
        // Close the listening socket, as if the operating system had closed it.
        await server.worker.server.stopAccepting()
        let error = await #expect(throws: HTTPServerError.self) { try await server.ended() }
        #expect(error?.code == .listenerLost)
        #expect(error?.message.contains("127.0.0.1:\(server.port)") == true)
        try await client.closeFuture.get()
    }

    @Test("a client cannot choose an expensive key exchange")
    func keyExchanges() async throws {
        let server = try await RunningServer(TestServices())
        func status(with curve: NIOTLSCurve) async throws -> Int? {
            var tls = TLSConfiguration.makeClientConfiguration()
            (tls.certificateVerification, tls.curves) = (.none, [curve])
            return try await server.rejection(PeerLinks.path, NIOSSLContext(configuration: tls)).map { Int($0) }
        }
        for curve in [NIOTLSCurve.x25519_MLKEM768, .x25519, .secp256r1] {
            #expect(try await status(with: curve) == 403)
        }
        await #expect(throws: RPCConnectError.self) { _ = try await status(with: .secp384r1) }
        try await server.end()
    }

    @Test("a client needs at least TLS 1.2", arguments: [TLSVersion.tlsv11, .tlsv12])
    func oldVersion(version: TLSVersion) async throws {
        let server = try await RunningServer(TestServices())
        var tls = TLSConfiguration.makeClientConfiguration()
        (tls.certificateVerification, tls.minimumTLSVersion, tls.maximumTLSVersion) = (.none, version, version)
        let context = try NIOSSLContext(configuration: tls)
        let status = try? await server.rejection(PeerLinks.path, context)
        #expect(status == (version == .tlsv12 ? 403 : nil))
        try await server.end()
    }

    // MARK: Peers

    @Test("only other controllers of this cluster can connect as peers")
    func peers() async throws {
        let server = try await RunningServer(TestServices())
        let agent = server.agent
        let peer = agent.identities[1].peerTLS
        #expect(try await server.rejection(PeerLinks.path, peer) == 503)
        let (accepted, accepting) = AsyncStream.makeStream(of: UInt64.self)
        server.worker.output.acceptPeers { channel, peer in
            accepting.yield(peer)
            return channel.eventLoop.makeSucceededVoidFuture()
        }
        // The server rejects a client without a certificate, a controller that was removed from the cluster, and a
        // client that uses the certificate of the server itself.
        #expect(try await server.rejection(PeerLinks.path, try server.tls()) == 403)
        let authority = try ClusterAuthority(clusterID: agent.bootstrap.clusterID, pem: agent.bootstrap.authority)
        #expect(agent.identity.members.merge(Members(controllers: agent.identity.controllers, lastID: 9)))
        let stranger = try authority.issue(to: ClusterController(id: 9, address: "127.0.0.1:1"))
        #expect(try await server.rejection(PeerLinks.path, try server.tls(showing: stranger)) == 403)
        #expect(try await server.rejection(PeerLinks.path, agent.identity.peerTLS) == 403)
        // The TLS handshake fails for an expired certificate and for a certificate from another cluster.
        let foreign = try ClusterBootstrap(controllers: agent.identity.controllers).controllers[1].certificate
        let expired = try authority.issue(to: agent.identity.controllers[1], validFor: -1)
        for certificate in [foreign, expired] {
            await #expect(throws: RPCConnectError.self) {
                _ = try await server.rejection(PeerLinks.path, try server.tls(showing: certificate))
            }
        }
        let channel = try await server.upgrade(PeerLinks.path, peer) { $0.eventLoop.makeSucceededVoidFuture() }
        #expect(await accepted.first { _ in true } == 2)
        try await channel.close()
        try await server.end()
    }

    @Test("a peer connection stays open after the API server stops")
    func outlives() async throws {
        let server = try await RunningServer(TestServices())
        server.worker.output.acceptPeers { channel, _ in channel.pipeline.addHandler(Echo()) }
        let received = Locked("")
        let (texts, continuation) = AsyncStream.makeStream(of: String.self)
        let channel = try await server.upgrade(PeerLinks.path, server.agent.identities[1].peerTLS) { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandler(
                    Collector { text in
                        continuation.yield(
                            received.withLock { all in
                                all += text
                                return all
                            }
                        )
                    }
                )
            }
        }
        try await server.end()
        try await channel.writeAndFlush(ByteBuffer(string: "still here"))
        #expect(await texts.first { $0 == "still here" } != nil)
        try await channel.close()
    }
}

/// Sends all received bytes back.
private final class Echo: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        context.writeAndFlush(data, promise: nil)
    }
}

private final class Collector: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    private let received: @Sendable (String) -> Void

    init(_ received: @escaping @Sendable (String) -> Void) { self.received = received }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        self.received(String(buffer: self.unwrapInboundIn(data)))
    }
}
