import HoldfastController
import HoldfastRPC
import HoldfastTestSupport
import HoldfastUtilities
import HoldfastWire
import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL

@testable import HoldfastClient

/// An API server whose answers are set by the test.
final class FakeController: Sendable {
    let server: HTTPServer
    private let requests = Locked<[RPCRequest]>([])

    private init(server: HTTPServer) { self.server = server }

    var address: String { "127.0.0.1:\(self.server.localAddress.port ?? 0)" }

    /// All requests that were passed to `answer`, in order.
    var received: [RPCRequest] { self.requests.withLock { $0 } }

    /// Starts a controller.
    ///
    /// - Parameters:
    ///   - answersPings: whether the controller answers pings itself, instead of passing them to `answer`.
    ///   - answer: a closure that returns the answer to a request, or `nil` to send no answer. The closure can call its
    ///     second argument to close the connection.
    static func start(
        token: String = "secret",
        globalTime: Int64? = nil,
        answersPings: Bool = true,
        _ answer: @escaping @Sendable (RPCRequest, _ close: () -> Void) -> Result<JSONValue, RPCFailure>?
    ) async throws -> FakeController {
        let box = Locked<FakeController?>(nil)
        let tls = try Self.tls()
        // Each controller has its own thread until the process ends, so that other tests cannot make it silent.
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        Self.groups.withLock { $0.append(group) }
        let server = try await HTTPServer.bind(
            host: "127.0.0.1",
            port: 0,
            group: group,
            tls: { tls },
            logger: Logger(label: "fake") { _ in SwiftLogNoOpLogHandler() }
        ) { request in
            guard request.path == "/model/m-1/api" else { return .respond(HTTPResponse(.notFound, "nothing here")) }
            return .rpc { info in
                info.logIn(nil)
                return Handler { request, reply in
                    if request.facade == "Admin" {
                        guard request.params["credentials"]?.string == token else {
                            return reply.fail(
                                RPCFailure(code: "unauthorized access", message: "invalid entity name or password")
                            )
                        }
                        var welcome: JSONObject = ["server-version": "0.1.0"]
                        if let globalTime { welcome.append("global-time-ms", .int(globalTime)) }
                        return reply.succeed(.object(welcome))
                    }
                    if answersPings, request.method == "Ping" { return reply.succeed([:]) }
                    box.withLock { $0 }?.requests.withLock { $0.append(request) }
                    switch answer(request, { info.close("closed by the test") }) {
                    case .success(let value): reply.succeed(value)
                    case .failure(let failure): reply.fail(failure)
                    case nil: Self.kept.withLock { $0.append(reply) }
                    }
                }
            }
        }
        let controller = FakeController(server: server)
        box.withLock { $0 = controller }
        return controller
    }

    func stop() async { await self.server.close(grace: .zero) }

    /// Keeps the replies that the test never sends. A reply that is deallocated without being sent would send an error
    /// to the client.
    private static let kept = Locked<[RPCReply]>([])

    private static let groups = Locked<[MultiThreadedEventLoopGroup]>([])

    private struct Handler: RPCHandler {
        var answer: @Sendable (RPCRequest, RPCReply) -> Void

        func handle(_ request: RPCRequest, reply: RPCReply) { self.answer(request, reply) }
        func connectionClosed() {}
    }

    private static func tls() throws -> NIOSSLContext {
        try NIOSSLContext(
            configuration: .makeServerConfiguration(
                certificateChain: [
                    .certificate(try NIOSSLCertificate(bytes: Array(TestCertificates.controller.utf8), format: .pem))
                ],
                privateKey: .privateKey(
                    try NIOSSLPrivateKey(bytes: Array(TestCertificates.controllerKey.utf8), format: .pem)
                )
            )
        )
    }
}

extension ClientConfiguration {
    /// A configuration for a client that connects to fake controllers at these addresses.
    static func test(_ addresses: [String], token: String = "secret") -> ClientConfiguration {
        ClientConfiguration(
            controllers: addresses,
            caCertificate: TestCertificates.authority,
            account: "user-admin",
            token: token,
            model: "m-1"
        )
    }
}

/// Leases that several fake controllers can share.
final class FakeLeases: Sendable {
    struct Holding: Sendable {
        var holder: String
        var token: Int64
    }

    private struct State: Sendable {
        var held: [String: Holding] = [:]
        var lastToken: Int64 = 0
        var remembered: [String: JSONValue] = [:]
        var applied = 0
    }

    private let state = Locked(State())

    /// The number of operations and queries that were carried out. A retry with the same operation id is not carried
    /// out again, so it is not counted.
    var applied: Int { self.state.withLock { $0.applied } }

    func holder(of lease: String) -> String? { self.state.withLock { $0.held[lease]?.holder } }

    /// Changes the holder of a lease without a request. If `holder` is `nil`, the lease becomes free.
    func put(_ lease: String, _ holder: String?) {
        self.state.withLock { state in
            state.lastToken += 1
            state.held[lease] = holder.map { Holding(holder: $0, token: state.lastToken) }
        }
    }

    func answer(_ request: RPCRequest) -> JSONValue {
        let items = request.params["leases"]?.array ?? []
        return ["results": .array(items.map { self.answer(request.method, $0) })]
    }

    private func answer(_ method: String, _ item: JSONValue) -> JSONValue {
        let lease = item["lease"]?.string ?? ""
        return self.state.withLock { state in
            if let id = item["operation-id"]?.string, let known = state.remembered[id] { return known }
            let result = Self.carryOut(method, item, lease, &state)
            if let id = item["operation-id"]?.string { state.remembered[id] = result }
            return result
        }
    }

    private static func carryOut(_ method: String, _ item: JSONValue, _ lease: String, _ state: inout State)
        -> JSONValue
    {
        if lease.isEmpty { return ["error": ["message": "the name is empty", "code": "not valid"]] }
        let holder = item["holder"]?.string
        let held = state.held[lease]
        func grant(_ outcome: String, _ holding: Holding) -> JSONValue {
            [
                "lease": .string(lease), "outcome": .string(outcome), "holder": .string(holding.holder),
                "token": .int(holding.token), "expires-in-ms": item["duration-ms"] ?? 1_000,
            ]
        }
        state.applied += 1
        switch (method, held) {
        case ("Claim", let other?) where other.holder != holder: return grant("held", other)
        case ("Claim", let own?): return grant("applied", own)
        case ("Claim", nil):
            state.lastToken += 1
            let holding = Holding(holder: holder ?? "", token: state.lastToken)
            state.held[lease] = holding
            return grant("applied", holding)
        case ("Extend", let own?) where own.holder == holder: return grant("applied", own)
        case ("Extend", let other?): return grant("held", other)
        case ("Revoke", let other?) where holder != nil && other.holder != holder:
            return ["lease": .string(lease), "outcome": "never", "reason": "not-held"]
        case ("Extend", nil), ("Revoke", nil):
            return ["lease": .string(lease), "outcome": "never", "reason": "not-held"]
        case ("Check", let held?): return grant("held", held)
        case ("Check", nil): return ["lease": .string(lease), "outcome": "free", "matches": false]
        case ("Wait", let held): return ["lease": .string(lease), "outcome": held == nil ? "free" : "held"]
        default:
            state.held[lease] = nil
            return ["lease": .string(lease), "outcome": "applied"]
        }
    }
}
