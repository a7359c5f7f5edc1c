import Foundation
import HoldfastClient
import HoldfastController
import HoldfastRPC
import HoldfastTestSupport
import HoldfastUtilities
import HoldfastWire
import NIOHTTP1
import NIOPosix
import NIOSSL
import Testing

@testable import Harness

/// Calls the enrolment of a real controller, as a faulty or hostile caller would.
@Suite(.slow) struct JoiningTests {
    private let cluster: TestCluster
    private let files: IdentityFiles
    /// Proves the secret.
    private let withSecret: NIOSSLContext

    init() async throws { try await self.init(TestCluster(size: 1)) }

    private init(_ cluster: TestCluster) async throws {
        self.cluster = cluster
        try await self.cluster.leader()
        self.files = IdentityFiles(directory: "\(self.cluster.dataDirectory(1))/identity")
        let caller = ClusterController(id: 1, address: "caller:1")
        self.withSecret = try ClusterSecret(of: self.files).temporaryIdentity(of: caller, now: Date()).peerTLS
    }

    private func connect(to address: String?, with tls: NIOSSLContext) async throws -> RPCClient {
        let address = try HostAndPort(#require(address))
        return try await RPCClient.connect(
            host: address.host,
            port: address.port,
            path: Enrolment.path,
            tls: tls,
            group: MultiThreadedEventLoopGroup.singleton,
            timeout: .seconds(60)
        )
    }

    private func call(_ method: String, _ parameters: JSONValue = [:], at controller: ClusterController) async throws
        -> JSONValue
    {
        try await self.connect(to: controller.peerAddress, with: self.withSecret)
            .call(facade: "Enrolment", version: 1, method: method, params: parameters)
    }

    @Test("both ports refuse a caller without the secret, even if it has the certificate of a member")
    func withoutSecret() async throws {
        var anonymous = TLSConfiguration.makeClientConfiguration()
        anonymous.trustRoots = .file(self.files.authority)
        var foreign = anonymous
        let other = try ClusterAuthority(clusterID: "none").issue(to: ClusterController(id: 1, address: "caller:1"))
        foreign.certificateChain = try NIOSSLCertificate.fromPEMBytes(Array(other.certificate.utf8)).map {
            .certificate($0)
        }
        foreign.privateKey = .privateKey(try NIOSSLPrivateKey(bytes: Array(other.privateKey.utf8), format: .pem))

        for address in [self.cluster.controllers[0].address, self.cluster.controllers[0].peerAddress] {
            try await self.connect(to: address, with: self.withSecret).close()
            for tls in [try NIOSSLContext(configuration: anonymous), try self.files.load().peerTLS] {
                let error = await #expect(throws: RPCConnectError.self) {
                    try await self.connect(to: address, with: tls)
                }
                #expect(error?.code == .refused(.forbidden))
            }
            await #expect(throws: RPCConnectError.self) {
                try await self.connect(to: address, with: NIOSSLContext(configuration: foreign))
            }
        }
    }

    @Test("a member that still answers the leader is not replaced, even if its address leads to an empty controller")
    static func answeringMember() async throws {
        let cluster = try TestCluster(start: false)
        for id: UInt64 in [1, 2] { try cluster.start(id) }
        let tests = try await JoiningTests(cluster)

        // Controller 3 keeps its address for other controllers, but leaves the one for clients to an empty controller.
        let (member, elsewhere) = (cluster.controllers[2], "127.0.0.1:\(try reservePort())")
        cluster.controllers[2] = ClusterController(id: 3, address: elsewhere, peerAddress: member.peerAddress)
        try cluster.configure(3, ["listen": elsewhere])
        try cluster.start(3)
        let addresses = "\(member.address),127.0.0.1:\(try reservePort())"
        let empty = ClusterController(id: 4, addresses: addresses[...])
        try await cluster.startEmpty(4, at: empty, secretOf: 1, settings: ["controllers": [addresses]])
        try await cluster.waitForLog(of: 4, "holdfastd create")

        let request: JSONValue = [
            "cluster": .string(try tests.files.readDescription().clusterID),
            "controller": try JSONValue(encoding: empty), "replacedID": 3,
            "process": try #require(await tests.call("Describe", at: empty)["process"]),
        ]
        let leader = cluster.controllers[Int(try await cluster.leader(except: [4])) - 1]
        let error = await #expect(throws: RPCFailure.self) { try await tests.call("Admit", request, at: leader) }
        #expect(error?.message.contains("controller 3 still answers") == true, "\(error?.message ?? "")")
    }

    @Test("a bad request to join is refused for its own reason, and changes no member")
    func badRequests() async throws {
        // This controller answers at its address, but never joins, because its list has no member.
        let (leader, new) = (self.cluster.controllers[0], try TestCluster.newAddresses())
        let waiting = ClusterController(id: 2, addresses: new[...])
        try await self.cluster.startEmpty(2, at: waiting, secretOf: 1, settings: ["controllers": [new]])
        try await self.cluster.waitForLog(of: 2, "holdfastd create")
        let correct: [String: JSONValue] = [
            "cluster": .string(try self.files.readDescription().clusterID),
            "controller": try JSONValue(encoding: waiting),
            "process": try #require(await self.call("Describe", at: waiting)["process"]),
        ]
        func controller(_ address: String, peerAddress: String?) throws -> JSONValue {
            try JSONValue(encoding: ClusterController(id: 2, address: address, peerAddress: peerAddress))
        }
        func object(_ members: [String: JSONValue]) -> JSONValue {
            var object = JSONObject()
            for (key, value) in members { object[key] = value }
            return .object(object)
        }
        let closed = "127.0.0.1:\(try reservePort())"
        let mistakes: [(change: [String: JSONValue], reason: String)] = [
            (["cluster": "other"], "the members have changed"),
            (["replacedID": 7], "the members have changed"),
            (["controller": try JSONValue(encoding: leader), "replacedID": 1], "the members have changed"),
            (["controller": try controller(closed, peerAddress: leader.peerAddress)], "already has this address"),
            (["controller": try controller(waiting.address, peerAddress: closed)], "cannot reach it"),
            (["controller": try controller("a b:1", peerAddress: waiting.peerAddress)], "HOST:PORT"),
            (["controller": try controller("a,b:1", peerAddress: waiting.peerAddress)], "not a valid host name"),
            (["controller": "text"], "controller"),
            (["process": "other"], "leads to another process"),
            (["process": .null], "process"),
        ]
        for (change, reason) in mistakes {
            let error = await #expect(throws: RPCFailure.self, "\(change)") {
                try await self.call("Admit", object(correct.merging(change) { $1 }), at: leader)
            }
            #expect(error?.description.contains(reason) == true, "\(change)")
        }
        for (method, controller) in [("Unknown", leader), ("Admit", waiting)] {
            await #expect(throws: RPCFailure.self) {
                try await self.call(method, object(correct), at: controller)
            }
        }
        try await self.cluster.waitForVoters([1])

        // A new member must not accept revoked tokens until it has the log, so it gets the accounts.
        try await self.cluster.succeed("account", "add", "alice", "--role", "user")
        let files = try await self.call("Admit", object(correct), at: leader)
        #expect(files["data/accounts.json"]?.string?.contains("user-alice") == true)
    }
}
