import DependencyEngine
package import FoundationEssentials
import HoldfastConsensus
package import HoldfastController
import HoldfastLeases
package import HoldfastRPC
package import HoldfastUtilities
package import HoldfastWire
import NIOCore
import NIOHTTP1
import NIOPosix

/// Answers the calls of `Enrolment`: those of controllers that have no data yet, and those of `holdfastd create`.
package struct EnrolmentHandler: RPCHandler {
    /// Carries out an order to found a cluster. The token is cancelled when the caller has gone.
    package typealias Found =
        @Sendable (_ backup: Data?, _ tokensAbove: UInt64, CancellationToken) async throws -> Enrolment.Outcome

    private let describe: @Sendable () -> Enrolment.Answer
    /// Adds the calling controller to the cluster. `nil` if this controller has no data yet either.
    private var admit: (@Sendable (Enrolment.Request) async throws -> [String: String])?
    /// `nil` if this controller has data, or the caller lacks the secret.
    private var found: Found?
    // Each connection has its own values of these properties.
    private var upload = Locked(Data())
    private var cancellation = CancellationToken()

    package init(describe: @escaping @Sendable () -> Enrolment.Answer, found: Found?) {
        (self.describe, self.found) = (describe, found)
    }

    init(_ services: APIServices) {
        let describe: @Sendable () -> Enrolment.Answer = {
            let (identity, raft) = (services.identity, services.raft.current?.status)
            var answer = Enrolment.Answer(
                address: identity.address,
                state: .member(cluster: identity.clusterID, leadingTerm: raft?.role == .leader ? raft?.term : nil),
                controllers: identity.controllers
            )
            if let formats = services.raft.current?.read({ $0.formats }) { answer.protocols = formats.peerProtocols }
            return answer
        }
        self.init(describe: describe, found: nil)
        self.admit = { try await services.admit($0) }
    }

    package func route(_ request: HTTPRequest, as identity: ControllerIdentity) -> RouteDecision {
        // Decide which callers to accept. If this controller is a member of a cluster, the caller must have the
        // cluster's secret. If this controller has no data yet (`admit` is `nil`), the leader must be able to call it
        // too, so any certificate that TLS has verified is enough.
        let hasSecret = request.peerCertificate.map { ClusterSecret.isProved(by: $0, to: identity) }
        guard let hasSecret, hasSecret || self.admit == nil else {
            return .respond(HTTPResponse(.forbidden, "this path needs the cluster's secret"))
        }
        return .rpc { connection in
            var handler = self
            (handler.upload, handler.cancellation) = (Locked(Data()), CancellationToken())
            if hasSecret, self.found != nil {
                // A backup exceeds the limits for anonymous clients.
                connection.logIn(nil)
                return handler
            }
            handler.found = nil
            // Close the connection after a while, so that a caller cannot keep using it after the certificate authority
            // was replaced.
            connection.eventLoop.scheduleTask(in: .seconds(15)) { connection.close("the enrolment has taken too long") }
            return handler
        }
    }

    package func handle(_ request: RPCRequest, reply: RPCReply) {
        Task(executorPreference: Engine.threads) {
            do {
                switch (Enrolment.Method(rawValue: request.method), self.admit, self.found) {
                case (.describe, _, _): reply.succeed(try JSONValue(encoding: self.describe()))
                case (.admit, let admit?, _):
                    reply.succeed(try await JSONValue(encoding: admit(request.params.decoded())))
                case (.upload, _, .some):
                    try self.append(request.params.decoded())
                    reply.succeed()
                case (.create, _, let found?):
                    let backup = self.upload.withLock { $0.isEmpty ? nil : $0 }
                    let tokensAbove = UInt64(clamping: request.params["tokens-above"]?.int ?? 0)
                    reply.succeed(try await JSONValue(encoding: found(backup, tokensAbove, self.cancellation)))
                default: throw RPCFailure.notLeader(nil)
                }
            } catch { reply.fail(error as? RPCFailure ?? .notValid("\(error)")) }
        }
    }

    private func append(_ part: BackupPart) throws(RPCFailure) {
        guard let data = Data(base64Encoded: part.data),
            self.upload.withLock({ $0.count }) + data.count <= BackupFile.largest
        else { throw .notValid("a backup must be in Base64, and have at most \(BackupFile.largest) bytes") }
        self.upload.withLock { $0 += data }
    }

    package func connectionClosed() { self.cancellation.cancel() }
}

extension Enrolment.Method {
    private static let timeout = Duration.seconds(4)

    package static func connect(to address: HostAndPort, as identity: ControllerIdentity) async throws -> RPCClient {
        try await RPCClient.connect(
            host: address.host,
            port: address.port,
            path: Enrolment.path,
            tls: identity.peerTLS,
            group: MultiThreadedEventLoopGroup.singleton,
            timeout: Self.timeout
        )
    }

    /// Calls this method of the controller at `address`, on a connection of its own.
    package func call<Response: Decodable>(
        _ parameters: JSONValue,
        at address: String,
        as identity: ControllerIdentity
    ) async throws -> Response {
        try await self.call(parameters, on: Self.connect(to: HostAndPort(address), as: identity))
    }

    package func call<Response: Decodable>(_ parameters: JSONValue, on client: RPCClient) async throws -> Response {
        let timeout: Duration =
            switch self {
            case .describe: Self.timeout
            // The leader must call the new controller back and commit two log entries.
            case .admit: Self.timeout * 3
            // A backup can be large.
            case .upload, .create: .seconds(300)
            }
        return try await client.call(
            facade: "Enrolment",
            version: 1,
            method: self.rawValue,
            params: parameters,
            timeout: timeout
        ).decoded()
    }
}
