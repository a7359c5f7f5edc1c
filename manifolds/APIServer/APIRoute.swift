import DependencyEngine
package import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL

/// What a client connection is for: the whole controller or one model. The client selects this with the path of its
/// HTTP request.
enum APIRoute: Sendable, Hashable {
    /// The path `/api`, for the whole controller. Clients can also use leases on this path. The leases then belong to
    /// the account's default model.
    case controller
    /// The path `/model/<name or uuid>/api`, for one model. The log-in fails if the account has no such model.
    case model(String)
    /// Plain HTTP requests, without a WebSocket.
    case http

    init?(path: String) {
        if path == "/api" {
            self = .controller
            return
        }
        let parts = path.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 4, parts[0].isEmpty, parts[1] == "model", !parts[2].isEmpty, parts[3] == "api" else {
            return nil
        }
        self = .model(String(parts[2]))
    }
}

/// Decides how the server responds to each HTTP request. Runs on the event loop of the connection.
struct APIRouter: Sendable {
    let services: APIServices
    let registry: FacadeRegistry
    let peerAcceptor: LockedClosure<PeerAcceptor>
    let limits: SessionLimits
    /// False if the metrics have a port of their own.
    var servesMetrics = true

    /// Routes a request on the port for clients. Other controllers also connect to this port, unless they have been
    /// given a separate address for that (a peer address).
    func route(_ request: HTTPRequest) -> RouteDecision {
        if let route = APIRoute(path: request.path) { return self.session(route, RouteDecision.rpc) }
        if let file = DashboardFile.all[request.path] { return .respond(HTTPResponse(file)) }
        switch request.path {
        case "/metrics" where !self.servesMetrics:
            return .respond(HTTPResponse(.notFound, "the metrics have their own port"))
        case PeerLinks.path, Enrolment.path, Succession.path: return self.routePeer(request)
        case _ where HTTPCall.methods[request.path] != nil: return self.session(.http, RouteDecision.http)
        default: return self.routeMonitoring(request)
        }
    }

    /// Routes a request on the port for metrics.
    func routeMonitoring(_ request: HTTPRequest) -> RouteDecision {
        switch request.path {
        case "/live":
            .respondLater { loop in
                let response = loop.makePromise(of: HTTPResponse.self)
                Task(executorPreference: Engine.threads) {
                    await waitForEventLoops(and: self.services.raft.current)
                    response.succeed(HTTPResponse(.ok, "alive"))
                }
                return response.futureResult
            }
        case "/health": .respond(self.health)
        case "/ready": .respond(self.readiness)
        case "/metrics": self.session(.http, RouteDecision.http)
        default: .respond(HTTPResponse(.notFound, "not found"))
        }
    }

    private func session(
        _ route: APIRoute,
        _ decision: (@escaping @Sendable (RPCConnectionInfo) -> any RPCHandler) -> RouteDecision
    ) -> RouteDecision {
        guard self.services.gate.isOpen else { return .respond(.shuttingDown) }
        return decision {
            APISession(
                connection: $0,
                route: route,
                services: self.services,
                registry: self.registry,
                limits: self.limits
            )
        }
    }

    /// Routes a request on the port for other controllers. The client's certificate must contain the id of a
    /// controller. TLS has already checked that this cluster has issued the certificate.
    func routePeer(_ request: HTTPRequest) -> RouteDecision {
        if request.path == Enrolment.path {
            return EnrolmentHandler(self.services).route(request, as: self.services.identity)
        }
        if request.path == Succession.path { return self.services.answerSuccessor(request) }
        guard request.path == PeerLinks.path else {
            return .respond(HTTPResponse(.notFound, "this port is only for controllers"))
        }
        guard let certificate = request.peerCertificate else {
            return .respond(
                HTTPResponse(.forbidden, "\(PeerLinks.path) is for controllers: use a controller's certificate")
            )
        }
        let identity = self.services.identity
        let peer: UInt64
        do throws(IdentityError) {
            peer = try identity.peerID(of: certificate)
        } catch {
            var headers = HTTPHeaders()
            if case .refused(let refusal?) = error.code { headers.add(name: Refusal.header, value: refusal.rawValue) }
            // A replaced controller of release 1.0.0-rc.3 makes no other call from which it could learn of this
            // cluster.
            if let base: UInt64 = self.services.raft.current?.read({
                $0.closed?.needsOpening == true ? nil : $0.cursorBase
            }) {
                let own: Succession.Introduction? = .init(
                    model: identity.model,
                    cursorBase: base,
                    addresses: identity.ownAddresses
                )
                headers.add(contentsOf: own.headers)
            }
            return .respond(HTTPResponse(.forbidden, error.message, headers: headers))
        }
        guard peer != identity.id else {
            return .respond(
                HTTPResponse(.forbidden, "controller \(peer) is this controller: give each its own certificate")
            )
        }
        guard self.services.gate.isOpen else { return .respond(.shuttingDown) }
        guard let acceptor = self.peerAcceptor.current else {
            return .respond(
                HTTPResponse(
                    .serviceUnavailable,
                    "\(PeerLinks.path) is temporarily unavailable on this controller, try again"
                )
            )
        }
        return .detach(protocolName: PeerLinks.protocolName) { channel, _ in acceptor(channel, peer) }
    }

    /// The response to a health check. The check succeeds while the controller can serve, unless the API server is
    /// stopping.
    private var health: HTTPResponse {
        guard self.services.gate.isOpen else { return HTTPResponse(.serviceUnavailable, "stopping") }
        let health = self.services.health
        return health.canServe ? HTTPResponse(.ok, "running") : HTTPResponse(.serviceUnavailable, health.problem ?? "")
    }

    /// The response to a readiness probe. The controller must be healthy, have caught up, and have links to all running
    /// members.
    private var readiness: HTTPResponse {
        let health = self.health
        guard health.status == .ok else { return health }
        guard let status = self.services.raft.current?.status, status.isCaughtUp else {
            return HTTPResponse(.serviceUnavailable, "catching up")
        }
        guard status.role != .standby else { return HTTPResponse(.serviceUnavailable, "not a voter yet") }
        guard let clusterReports = self.services.clusterReports?.current else {
            return HTTPResponse(.serviceUnavailable, "the worker cluster-reports does not run")
        }
        return clusterReports.linkProblem.map { HTTPResponse(.serviceUnavailable, $0) } ?? HTTPResponse(.ok, "ready")
    }
}

extension HTTPResponse {
    fileprivate init(_ file: DashboardFile) {
        let headers: HTTPHeaders = [
            "content-security-policy": DashboardFile.policy, "x-content-type-options": "nosniff",
            "referrer-policy": "no-referrer",
            "cache-control": "no-cache",
        ]
        self.init(
            .ok,
            contentType: "\(file.type); charset=utf-8",
            body: ByteBuffer(bytes: file.bytes),
            headers: headers
        )
    }

    fileprivate static var shuttingDown: HTTPResponse {
        HTTPResponse(.serviceUnavailable, "apiserver shutdown in progress, try another controller")
    }
}

/// Returns when the event loops of the API server and of Raft have each run a task, which shows that none of them
/// hangs. The watchdog and the HTTP path `/live` use this check.
///
/// The check also passes if Raft is stopped or has no leader, because restarting the controller would not solve those
/// problems.
package func waitForEventLoops(and raft: (any RaftService)?) async {
    for loop in MultiThreadedEventLoopGroup.singleton.makeIterator() { try? await loop.submit {}.get() }
    await raft?.ping()
}
