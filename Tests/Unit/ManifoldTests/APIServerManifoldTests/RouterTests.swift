import HoldfastController
import HoldfastUtilities
import NIOCore
import NIOHTTP1
import NIOSSL
import Testing

@testable import HoldfastManifolds

@Suite struct RouterTests {
    private let agent: TestServices
    private let peerAcceptor = LockedClosure<PeerAcceptor>()

    init() throws { self.agent = try TestServices() }

    private func route(_ path: String, _ certificate: NIOSSLCertificate? = nil) -> RouteDecision {
        APIRouter(
            services: self.agent.services,
            registry: .all,
            peerAcceptor: self.peerAcceptor,
            limits: SessionLimits()
        ).route(HTTPRequest(path: path, peerCertificate: certificate))
    }

    private func answer(_ path: String, _ certificate: NIOSSLCertificate? = nil) -> (status: UInt, text: String)? {
        guard case .respond(let answer) = self.route(path, certificate) else { return nil }
        return (answer.status.code, String(buffer: answer.body))
    }

    private func certificate(of id: UInt64, in bootstrap: ClusterBootstrap) throws -> NIOSSLCertificate {
        let authority = try ClusterAuthority(clusterID: bootstrap.clusterID, pem: bootstrap.authority)
        let issued = try authority.issue(to: ClusterController(id: id, address: "127.0.0.1:1"))
        return try #require(try NIOSSLCertificate.fromPEMBytes(Array(issued.certificate.utf8)).first)
    }

    @Test(
        "an API path opens an RPC connection, or returns 503 while the server is stopping",
        arguments: ["/api", "/model/0000/api"]
    )
    func api(path: String) {
        guard case .rpc = self.route(path) else {
            Issue.record("no connection")
            return
        }
        self.agent.services.gate.close()
        #expect(self.answer(path)?.status == 503)
    }

    @Test(
        "an unknown path returns 404",
        arguments: ["/x", "/model//api", "/model/a/b/api", "/api/", "/model/a", "/Raft", ""]
    )
    func notFound(path: String) {
        #expect(self.answer(path)?.status == 404)
    }

    @Test("the root path returns the product name and version")
    func root() {
        #expect(self.answer("/")?.status == 200)
        #expect(self.answer("/")?.text.contains("Holdfast \(programVersion)") == true)
    }

    @Test("health returns 200 only while Raft has a leader and the agent is not stopping")
    func health() {
        #expect(self.answer("/health")?.status == 503)
        var raft = FakeRaftService.leading()
        raft.status.leader = nil
        self.agent.setRaft(raft)
        #expect(self.answer("/health")?.status == 503)
        self.agent.setRaft(FakeRaftService.leading())
        #expect(self.answer("/health")?.status == 200)
        #expect(self.answer("/health")?.text == "running\n")
        self.agent.services.gate.close()
        #expect(self.answer("/health")?.status == 503)
        #expect(self.answer("/health")?.text == "stopping\n")
    }

    @Test("peers without a certificate of another controller of this cluster are rejected")
    func peers() throws {
        self.peerAcceptor.replace { channel, _ in channel.eventLoop.makeSucceededVoidFuture() }
        #expect(self.answer(PeerLinks.path)?.status == 403)
        let foreign = try ClusterBootstrap(controllers: self.agent.identity.controllers)
        #expect(self.agent.identity.members.merge(Members(controllers: self.agent.identity.controllers, lastID: 9)))
        let bad = [
            try self.certificate(of: 2, in: foreign),  // issued by another cluster
            try self.certificate(of: 9, in: self.agent.bootstrap),  // removed from the cluster
            try self.certificate(of: 1, in: self.agent.bootstrap),  // the controller that receives the request
        ]
        for certificate in bad {
            let answer = try #require(self.answer(PeerLinks.path, certificate))
            #expect(answer.status == 403)
            #expect(answer.text.split(separator: "\n").count == 1)
        }
    }

    @Test("peers are accepted only while an acceptor is set and the server is not stopping")
    func acceptor() throws {
        let certificate = try self.certificate(of: 2, in: self.agent.bootstrap)
        #expect(self.answer(PeerLinks.path, certificate)?.status == 503)
        let server = ListeningAPIServer(address: "", peerAcceptor: self.peerAcceptor, services: self.agent.services)
        server.acceptPeers { channel, _ in channel.eventLoop.makeSucceededVoidFuture() }
        guard case .detach(let name, _) = self.route(PeerLinks.path, certificate) else {
            Issue.record("the peer was not accepted")
            return
        }
        #expect(name == PeerLinks.protocolName)
        server.acceptPeers(nil)
        #expect(self.answer(PeerLinks.path, certificate)?.status == 503)
        server.acceptPeers { channel, _ in channel.eventLoop.makeSucceededVoidFuture() }
        self.agent.services.gate.close()
        #expect(self.answer(PeerLinks.path, certificate)?.status == 503)
    }
}
