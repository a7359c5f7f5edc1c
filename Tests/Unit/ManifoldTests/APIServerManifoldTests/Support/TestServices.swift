import DependencyEngine
import HoldfastController
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import Logging
import NIOCore
import NIOPosix

@testable import HoldfastLeases
@testable import HoldfastManifolds

/// The services that an API server uses. Tests can replace the identity, the lease manager, Raft and the metrics while
/// the server runs.
struct TestServices {
    let bootstrap: ClusterBootstrap
    let identities: [ControllerIdentity]
    let services: APIServices
    let setIdentity: @Sendable (ControllerIdentity?) -> Void
    let setLeases: @Sendable ((any LeaseService)?) -> Void
    let setRaft: @Sendable ((any RaftService)?) -> Void
    let setMetrics: @Sendable ((any MetricsPage)?) -> Void

    /// The lines of the audit log.
    let audited = AuditLines()

    var identity: ControllerIdentity { self.identities[0] }
    var token: String { self.bootstrap.administratorToken }

    init(
        leases: (any LeaseService)? = nil,
        raft: (any RaftService)? = nil,
        operations: (any OperationHub)? = nil,
        engine: any EngineAccess = FakeEngine(),
        faultInjection: Bool = false,
        limits: APILimits = APILimits()
    ) throws {
        self.bootstrap = try ClusterBootstrap(
            controllers: (1...3).map { ClusterController(id: $0, address: "127.0.0.1:\(17_069 + $0)") }
        )
        self.identities = try self.bootstrap.identities()
        let lateIdentity = Deferred<ControllerIdentity>.standalone(self.identities[0])
        let lateLeases = Deferred<any LeaseService>.standalone(leases)
        let lateRaft = Deferred<any RaftService>.standalone(raft)
        let lateMetrics = Deferred<any MetricsPage>.standalone()
        self.setMetrics = lateMetrics.set
        self.setIdentity = lateIdentity.set
        self.setLeases = lateLeases.set
        self.setRaft = lateRaft.set
        self.services = APIServices(
            currentIdentity: CurrentIdentity(self.identities[0], from: lateIdentity.handle),
            leases: lateLeases.handle,
            raft: lateRaft.handle,
            operations: Deferred<any OperationHub>.standalone(operations).handle,
            metrics: lateMetrics.handle,
            engine: engine,
            faultInjection: faultInjection,
            version: "0.1.0",
            accounts: AccountDirectory(
                initial: self.identities[0].accounts,
                firstModel: self.identities[0].model,
                limits: limits
            ),
            audit: AuditLog(logger: Logger(label: "audit") { [audited] _ in audited })
        )
    }

    /// Sets an account as the replicated state would, and returns its token. If `role` is `nil`, removes the account.
    @discardableResult
    func setAccount(_ name: String, _ role: Role?) -> String {
        let token = Account.randomToken()
        let account = role.map { APIAccount(name: name, role: $0, tokenHash: Account.hash(of: token)) }
        let command = self.services.accounts.current.command(settingAccount: name, to: account)
        var state = LeaseState()
        state.accounts = self.services.accounts.current.table
        _ = state.apply(
            LeaseBatch(
                clock: .zero,
                operations: [LeaseOperation(id: .random(), notAfter: GlobalTime(milliseconds: 1), command: command)]
            )
        )
        self.services.accounts.update(state.accounts)
        return token
    }

    /// Creates an account and a session that is logged in with it.
    func loggedIn(as tag: String, _ role: Role) async throws -> TestSession {
        let session = self.session()
        _ = try await session.logIn(tag, self.setAccount(tag, role))
        return session
    }

    /// Creates a session without a server.
    func session(
        _ route: APIRoute = .controller,
        limits: SessionLimits = SessionLimits()
    ) -> TestSession {
        TestSession(services: self.services, route: route, limits: limits)
    }

    /// Creates a session that is logged in as `tag`.
    func loggedIn(as tag: String = "user-admin", limits: SessionLimits = SessionLimits()) async throws -> TestSession {
        let session = self.session(limits: limits)
        _ = try await session.logIn(tag, self.token)
        return session
    }
}

/// A log handler that stores messages.
struct AuditLines: LogHandler {
    var logLevel = Logger.Level.info
    var metadata = Logger.Metadata()
    private let lines = Locked<[String]>([])

    var all: [String] { self.lines.withLock { $0 } }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { nil }
        set {}
    }

    func log(event: LogEvent) { self.lines.withLock { $0.append("\(event.message)") } }
}

/// Calls an `APISession` in the same way as the server does, but without a network connection.
struct TestSession {
    let session: APISession
    let eventLoop: any EventLoop
    /// Yields a reason when the session asks the server to close the connection.
    let closed: AsyncStream<String>

    init(services: APIServices, route: APIRoute, limits: SessionLimits) {
        var limits = limits
        limits.failedLoginDelay = .zero
        let eventLoop = MultiThreadedEventLoopGroup.singleton.any()
        let (closed, closing) = AsyncStream.makeStream(of: String.self)
        self.eventLoop = eventLoop
        self.closed = closed
        self.session = APISession(
            connection: RPCConnectionInfo(
                id: .random(in: .min ... .max),
                address: "192.0.2.1",
                peerCertificate: nil,
                eventLoop: eventLoop,
                close: { closing.yield($0) },
                logIn: { _ in }
            ),
            route: route,
            services: services,
            registry: .all,
            limits: limits
        )
    }

    func call(
        _ facade: String,
        _ version: Int,
        _ method: String,
        _ parameters: JSONValue = [:]
    ) async throws(RPCFailure) -> JSONValue {
        let (session, eventLoop) = (self.session, self.eventLoop)
        let request = RPCRequest(id: 1, facade: facade, version: version, method: method, params: parameters)
        let result: Result<RPCResult, RPCFailure> = await withCheckedContinuation { continuation in
            eventLoop.execute {
                let reply = RPCReply { continuation.resume(returning: $0) }
                session.handle(request, reply: reply)
            }
        }
        do {
            return try result.get().value
        } catch let failure as RPCFailure {
            throw failure
        } catch {
            throw RPCFailure(code: "test", message: "the response is not valid JSON: \(error)")
        }
    }

    func logIn(_ tag: String, _ token: String) async throws(RPCFailure) -> JSONValue {
        try await self.call("Admin", 3, "Login", ["auth-tag": .string(tag), "credentials": .string(token)])
    }

    func lease(_ method: String, _ parameters: JSONValue) async throws(RPCFailure) -> JSONValue {
        try await self.call("Lease", 1, method, parameters)
    }

    /// Notifies the session that its connection has closed.
    func close() async throws {
        let session = self.session
        try await self.eventLoop.submit { session.connectionClosed() }.get()
    }
}

/// The `RPCFailure` that `body` throws, or `nil` if it succeeds or throws another error.
func failure(_ body: () async throws -> JSONValue) async -> RPCFailure? {
    do {
        _ = try await body()
        return nil
    } catch {
        return error as? RPCFailure
    }
}
