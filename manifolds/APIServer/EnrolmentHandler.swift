import DependencyEngine
package import HoldfastClusterIdentity
import HoldfastFormats
package import HoldfastJSON
import HoldfastLeases
package import HoldfastRPC
package import HoldfastRPCServer
import HoldfastResources
import HoldfastUtilities
import NIOCore
import NIOHTTP1
import NIOPosix

/// Answers the calls of a controller that has no data yet, and wants to create or join a cluster; see `Enrolment`.
package struct EnrolmentHandler: RPCHandler {
    private let describe: @Sendable () -> Enrolment.Answer
    /// Adds the calling controller to the cluster. `nil` if this controller has no data yet either.
    private var admit: (@Sendable (Enrolment.Request) async throws -> [String: String])?

    package init(describe: @escaping @Sendable () -> Enrolment.Answer) { self.describe = describe }

    init(_ services: APIServices, canFoundAlone: @escaping @Sendable () -> Bool) {
        self.init {
            let (identity, raft) = (services.identity, services.raft.current?.status)
            var answer = Enrolment.Answer(
                address: identity.address,
                state: .member(cluster: identity.clusterID, leadingTerm: raft?.role == .leader ? raft?.term : nil),
                controllers: identity.controllers
            )
            if let formats = services.raft.current?.read({ $0.formats }) { answer.protocols = formats.peerProtocols }
            return answer
        }
        self.admit = { request in
            guard try await !NIOThreadPool.singleton.runIfActive(canFoundAlone) else {
                throw RPCFailure.refused(
                    "the leader can still found a cluster of one controller: "
                        + "replace its secret with the output of 'holdfastd secret show', and run it without \"restore-from\""
                )
            }
            return try await services.admit(request)
        }
    }

    package func route(_ request: HTTPRequest, as identity: ControllerIdentity) -> RouteDecision {
        // Decide which callers to accept. If this controller is a member of a cluster, the caller must have the
        // cluster's secret. If this controller has no data yet (`admit` is `nil`), the leader must be able to call it
        // too, so any certificate that TLS has verified is enough.
        guard let certificate = request.peerCertificate,
            self.admit == nil || ClusterSecret.isProved(by: certificate, to: identity)
        else {
            return .respond(HTTPResponse(.forbidden, "this path needs the cluster's secret"))
        }
        return .rpc { connection in
            // Close the connection after a while, so that a caller cannot keep using it after the certificate authority
            // was replaced.
            connection.eventLoop.scheduleTask(in: .seconds(15)) { connection.close("the enrolment has taken too long") }
            return self
        }
    }

    package func handle(_ request: RPCRequest, reply: RPCReply) {
        Task(executorPreference: Engine.threads) {
            do {
                switch (Enrolment.Method(rawValue: request.method), self.admit) {
                case (.describe, _): reply.succeed(try JSONValue(encoding: self.describe()))
                case (.admit, let admit?):
                    reply.succeed(try await JSONValue(encoding: admit(request.params.decoded())))
                default: throw RPCFailure.notLeader(nil)
                }
            } catch { reply.fail(error as? RPCFailure ?? .notValid("\(error)")) }
        }
    }

    package func connectionClosed() {}
}

extension Enrolment.Method {
    private static let timeout = Duration.seconds(4)

    /// Calls this method of the controller at `address`, on a connection of its own.
    package func call<Response: Decodable>(
        _ parameters: JSONValue,
        at address: String,
        as identity: ControllerIdentity
    ) async throws -> Response {
        let address = try HostAndPort(address)
        let client = try await RPCClient.connect(
            host: address.host,
            port: address.port,
            path: Enrolment.path,
            tls: identity.peerTLS,
            group: MultiThreadedEventLoopGroup.singleton,
            timeout: Self.timeout
        )
        return try await client.call(
            facade: "Enrolment",
            version: 1,
            method: self.rawValue,
            params: parameters,
            // Allow more time for `admit`, because the leader must call the new controller back and commit two log
            // entries.
            timeout: Self.timeout * (self == .admit ? 3 : 1)
        ).decoded()
    }
}
