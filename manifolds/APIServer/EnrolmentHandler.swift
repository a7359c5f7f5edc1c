import DependencyEngine
package import HoldfastClusterIdentity
import HoldfastJSON
package import HoldfastRPC
package import HoldfastRPCServer
import HoldfastResources
import NIOCore
import NIOHTTP1

/// Answers the calls of an empty controller; see `Enrolment`.
package struct EnrolmentHandler: RPCHandler {
    private let describe: @Sendable () -> Enrolment.Answer
    /// What a member needs to admit the caller. Nil if this controller has no data either.
    private var services: APIServices?

    package init(describe: @escaping @Sendable () -> Enrolment.Answer) { self.describe = describe }

    init(_ services: APIServices) {
        self.init {
            let (identity, raft) = (services.identity, services.raft.current?.status)
            return Enrolment.Answer(
                address: identity.address,
                state: .member(cluster: identity.clusterID, leadingTerm: raft?.role == .leader ? raft?.term : nil),
                controllers: identity.controllers
            )
        }
        self.services = services
    }

    package func route(_ request: HTTPRequest, as identity: ControllerIdentity) -> RouteDecision {
        guard let certificate = request.peerCertificate, ClusterSecret.isProved(by: certificate, to: identity) else {
            return .respond(HTTPResponse(.forbidden, "this path needs the cluster's secret"))
        }
        return .rpc { connection in
            // The connection must not outlive a rotation of the authority.
            connection.eventLoop.scheduleTask(in: .seconds(15)) { connection.close("the enrolment has taken too long") }
            return self
        }
    }

    package func handle(_ request: RPCRequest, reply: RPCReply) {
        Task(executorPreference: Engine.threads) {
            do {
                switch (Enrolment.Method(rawValue: request.method), self.services) {
                case (.describe, _): reply.succeed(try JSONValue(encoding: self.describe()))
                case (.admit, let services?):
                    reply.succeed(try await JSONValue(encoding: services.admit(request.params.decoded())))
                default: throw RPCFailure.notLeader(nil)
                }
            } catch { reply.fail(error as? RPCFailure ?? .notValid("\(error)")) }
        }
    }

    package func connectionClosed() {}
}
