import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOCore
import NIOHTTP1
import NIOSSL

/// The session of one client connection. It handles the log-in, passes calls to the API methods (see `Facade`), and
/// ends the calls in progress when the connection closes.
///
/// Thread-safe. A log-in must run on the connection's event loop.
///
/// The session's timer and the server's list of connected accounts retain the session until `connectionClosed` is
/// called. These references are strong, because Swift retains and releases an object more slowly once it has had a weak
/// reference.
final class APISession: RPCHandler {
    private let connection: RPCConnectionInfo
    private let route: APIRoute
    private let services: APIServices
    private let registry: FacadeRegistry
    private let state: Locked<StateMachine>
    /// This token is cancelled when the connection closes.
    private let cancellation = CancellationToken()
    /// This token is cancelled when the connection closes or the server stops.
    private let waitCancellation = CancellationToken()
    /// The hash of the account token with which the client has logged in.
    private let tokenHash = Locked("")
    private let timer = Locked<Scheduled<Void>?>(nil)

    init(
        connection: RPCConnectionInfo,
        route: APIRoute,
        services: APIServices,
        registry: FacadeRegistry,
        limits: SessionLimits
    ) {
        self.connection = connection
        self.route = route
        self.services = services
        self.registry = registry
        self.state = Locked(StateMachine(limits: limits, now: .now()))
        services.meter.opened(route)
        self.checkTimeout()
        services.gate.add(connection.id) { [state, waitCancellation] in
            waitCancellation.cancel()
            for call in state.withLock({ $0.endWaits() }) { call.end(.stopping) }
        }
    }

    // MARK: Requests

    func handle(_ request: RPCRequest, reply: RPCReply) {
        let name = RPCCallName(facade: request.facade, version: request.version, method: request.method)
        let reply = self.services.meter.counting(name, reply)
        guard self.services.gate.isOpen else { return reply.fail(.stopping) }
        guard let client = self.client else {
            guard !Login.isMeant(by: request) else { return self.logIn(request, reply) }
            reply.fail(.notLoggedIn)
            return self.connection.close("the first request must be a login")
        }
        self.start(request, client, replicaDelay: nil, reply)
    }

    private func start(_ request: RPCRequest, _ client: APIClient, replicaDelay: Duration?, _ reply: RPCReply) {
        do throws(RPCFailure) {
            let call = FacadeCall(
                parameters: request.params,
                client: client,
                services: self.services,
                cancellation: self.cancellation,
                waitCancellation: self.waitCancellation,
                eventLoop: self.connection.eventLoop,
                pinged: { [state] in state.withLock { $0.pinged(now: .now()) } },
                replicaDelay: replicaDelay
            )
            let method = try self.registry.method(request, for: client)
            let named = request.modelNames.filter { $0 != client.models.defaultUUID }
            let models = named.filter { client.models.find($0) != nil }
            // The call names a model that the client cannot use. Catch up with the leader before rejecting the call,
            // because the client may just have been granted access.
            if models.count < named.count, replicaDelay == nil { throw .needsCurrentReplica }
            let kind = method.kind(of: request)
            var reply = reply
            if kind == .wait {
                let quota = client.quota
                let count = method.waitCount(request.params)
                try quota.addWaits(count)
                reply = RPCReply { [reply] result in
                    quota.removeWaits(count)
                    reply.complete(result)
                }
                if !models.isEmpty { reply = client.requiringAccess(to: models, reply) }
            }
            switch method {
            case .callback(isWait: false, let start): try start(call, reply)
            case .callback(isWait: true, let start): self.wait(start, call, reply)
            case .task(_, let answer): self.run(answer, call, kind: kind, reply)
            }
        } catch  where error == .needsCurrentReplica {
            let start = ContinuousClock.now
            self.services.updateReplica(within: request.replicaTimeout, on: self.connection.eventLoop) { failure in
                if let failure = self.client == nil ? .cancelled : failure { return reply.fail(failure) }
                self.start(request, client, replicaDelay: .now - start, reply)
            }
        } catch {
            self.services.audit.record(error, client, method: "\(request.facade).\(request.method)")
            reply.fail(error)
        }
    }

    private var client: APIClient? { self.state.withLock { $0.client } }

    func kind(of request: RPCRequest) -> RPCCallKind {
        self.client.flatMap { try? self.registry.method(request, for: $0) }?.kind(of: request) ?? .ordinary
    }

    func requestWasDelayed() { self.services.meter.countDelayedCall() }

    // MARK: Plain HTTP

    func respond(to request: HTTPRequest, _ send: @escaping @Sendable (HTTPResponse) -> Void) {
        let isForMetrics = request.path == "/metrics"
        if isForMetrics, self.services.hasPublicMetrics || self.controllerID != nil {
            return self.sendMetrics(request, send)
        }
        let allowed = request.path == "/status" ? "GET" : "POST"
        guard isForMetrics || request.method.rawValue == allowed else {
            return send(HTTPResponse(.methodNotAllowed, "use \(allowed)", headers: ["allow": allowed]))
        }
        guard let login = request.headers.first(name: "authorization").flatMap(Login.init(authorization:)) else {
            return send(HTTPResponse(.missingCredentials))
        }
        self.logIn(login) { result in
            do throws(RPCFailure) {
                _ = try result.get()
                guard !isForMetrics else { return self.sendMetrics(request, send) }
                let call = try HTTPCall(request)
                self.handle(
                    call.request,
                    reply: RPCReply { result in self.connection.eventLoop.execute { send(call.response(result)) } }
                )
            } catch {
                send(HTTPResponse(error))
            }
        }
    }

    private func sendMetrics(_ request: HTTPRequest, _ send: @escaping @Sendable (HTTPResponse) -> Void) {
        guard let page = self.services.metrics.current else {
            return send(HTTPResponse(.serviceUnavailable, "metrics are temporarily unavailable, try again"))
        }
        let format = MetricsFormat(accept: request.headers["accept"].joined(separator: ","))
        Task(executorPreference: ReadExecutor.short) {
            // Send the header `connection: close`, because the port for metrics allows only a few open connections.
            let body = ByteBuffer(bytes: page.bytes(format))
            send(HTTPResponse(.ok, contentType: format.rawValue, body: body, headers: ["connection": "close"]))
        }
    }

    // MARK: Logging in

    /// The id in the client's certificate, if the client is a controller of this cluster.
    private var controllerID: UInt64? {
        self.connection.peerCertificate.flatMap { try? self.services.identity.peerID(of: $0) }
    }

    private func logIn(_ request: RPCRequest, _ reply: RPCReply) {
        let fail = { @Sendable (failure: RPCFailure) in
            reply.fail(failure)
            if self.state.withLock({ $0.loginFailed() }) { self.connection.close("too many failed logins") }
        }
        let login: Login
        do { login = try Login(request.params) } catch { return fail(error) }
        self.logIn(login) { result in
            switch result {
            case .success(let client):
                reply.succeed(
                    .object(
                        login.welcome(client, route: self.route, services: self.services, registry: self.registry)
                    )
                )
            case .failure(let failure): fail(failure)
            }
        }
    }

    /// Logs the client in, unless it is logged in with these credentials already.
    ///
    /// A proxy can send the HTTP requests of several accounts over one connection. They are handled one at a time, so
    /// the connection passes to the account of each request.
    ///
    /// - Parameter completion: called exactly once, on the connection's event loop.
    private func logIn(
        _ login: Login,
        isSecondCheck: Bool = false,
        _ completion: @escaping @Sendable (Result<APIClient, RPCFailure>) -> Void
    ) {
        let (client, isClosed, delay) = self.state.withLock {
            ($0.client, $0.isClosed, $0.limits.failedLoginDelay)
        }
        guard !isClosed else { return completion(.failure(.cancelled)) }
        // Read `isCaughtUp` first and the accounts afterwards. If this controller has caught up with the leader, the
        // accounts that are read below are then up to date too.
        let isCaughtUp = (isSecondCheck || client != nil) && self.services.isCaughtUp
        if isSecondCheck { self.services.updateAccounts() }
        let tag = login.tag ?? self.services.accounts.current.tag(ofToken: login.token) ?? ""
        let tokenHash = Account.hash(of: login.token)
        if let client, client.tag.description == tag, self.tokenHash.withLock({ $0 }) == tokenHash {
            return completion(.success(client))
        }
        let (accounts, address) = (self.services.accounts, self.connection.address)
        do throws(RPCFailure) {
            if client != nil, self.route != .http {
                // Another log-in on this WebSocket has succeeded while this one was waiting. Close the connection,
                // because it belongs to the account that logged in first.
                self.connection.close("")
                if accounts.current.accounts(token: login.token).isEmpty {
                    throw accounts.loginFailed(isCaughtUp: isCaughtUp)
                }
                throw .tryAgain("use a new connection for other credentials", retryAfter: 0)
            }
            let end = { @Sendable (reason: String) in self.end(reason) }
            let model: String? = if case .model(let name) = self.route { name } else { nil }
            let result = Result { () throws(RPCFailure) in
                try accounts.logIn(
                    login,
                    as: tag,
                    on: self.connection,
                    controller: self.controllerID,
                    model: model,
                    end: end
                )
            }
            if case .success(.some) = result { client?.quota.removeConnection() }
            if case .failure(let error) = result, isSecondCheck || error.isTemporary { throw error }
            guard case .success(let client?) = result else {
                if isSecondCheck { throw accounts.loginFailed(isCaughtUp: isCaughtUp) }
                // The account token is valid, but the log-in has failed, perhaps because this controller has not
                // applied a new model or grant yet. So catch up with the leader, and try again. If the token is wrong,
                // do not contact the leader, and only check the token again after a delay.
                if case .failure = result {
                    return self.services.updateReplica(on: self.connection.eventLoop) { failure in
                        if let failure {
                            completion(.failure(failure))
                        } else {
                            self.logIn(login, isSecondCheck: true, completion)
                        }
                    }
                }
                self.connection.eventLoop.scheduleTask(in: delay) { self.logIn(login, isSecondCheck: true, completion) }
                return
            }
            self.state.withLock { $0.loggedIn(as: client, now: .now()) }
            self.tokenHash.withLock { $0 = tokenHash }
            self.connection.logIn(client.quota.connections)
            // The timer is still set to the time limit for the log-in. Set it again: an agent must now call
            // `Pinger.Ping` in time, and a user has no time limit.
            self.checkTimeout()
            self.services.audit.record(.login, client, "logged in")
            completion(.success(client))
        } catch {
            // If no account has this user name, do not log the name. The client may have sent its secret token as the
            // name by mistake.
            let account = accounts.current.byName[tag]?.name
            let name =
                account ?? EntityTag(tag).flatMap { $0.isAgent ? $0.description : nil } ?? "an unknown user"
            self.services.audit.record(
                .loginFailed,
                account: account,
                address: address,
                "a login as \(name) from \(address) failed: \(error.message)"
            )
            completion(.failure(error))
        }
    }

    // MARK: Long calls

    /// Starts a call that waits for an event, for example until a lease is free. This creates no task, so many clients
    /// can wait. The call ends when the method replies, the connection closes or the server stops.
    private func wait(
        _ start: (FacadeCall, RPCReply) throws(RPCFailure) -> Void,
        _ call: FacadeCall,
        _ reply: RPCReply
    ) {
        guard let id = self.state.withLock({ $0.beginCall(isWait: true) }) else { return reply.fail(.stopping) }
        let tracked = RPCReply { [state] result in
            state.withLock { $0.endCall(id) }
            reply.complete(result)
        }
        guard self.state.withLock({ $0.callStarted(id, .answer(tracked)) }) else {
            return tracked.fail(.stopping)
        }
        do throws(RPCFailure) {
            try start(call, tracked)
        } catch {
            tracked.fail(error)
        }
    }

    /// Runs a call in a task, which is cancelled when the connection closes. If the call waits for an event, the task
    /// is also cancelled when the server stops.
    private func run(
        _ answer: @escaping @Sendable (FacadeCall) async throws(RPCFailure) -> RPCResult,
        _ call: FacadeCall,
        kind: RPCCallKind,
        _ reply: RPCReply
    ) {
        guard let id = self.state.withLock({ $0.beginCall(isWait: kind == .wait) }) else {
            return reply.fail(.stopping)
        }
        let (state, gate) = (self.state, self.services.gate)
        let budget = kind == .scan ? call.client.quota.scans : nil
        let task = Task(
            executorPreference: kind == .scan ? call.client.quota.scanExecutor : call.client.quota.shortExecutor
        ) {
            do throws(RPCFailure) {
                try await call.waitForScanBudget(budget)
                // Encode the result here, and not on the connection's event loop.
                let text = try await answer(call).text
                _ = budget?.charge(text.readableBytes)
                reply.complete(.success(.text(text)))
            } catch {
                // If the task was cancelled because the server is stopping, return `stopping`. Clients then repeat the
                // call on another controller.
                reply.fail(error == .cancelled && !gate.isOpen ? .stopping : error)
            }
            state.withLock { $0.endCall(id) }
        }
        if !self.state.withLock({ $0.callStarted(id, .cancel(task)) }) { task.cancel() }
    }

    // MARK: Closing

    func connectionClosed() {
        self.services.gate.remove(self.connection.id)
        self.services.meter.closed(self.route)
        self.services.accounts.connectionClosed(self.connection.id)
        self.replaceTimer(nil)
        self.endCalls()
    }

    /// Closes the connection. Ends all calls without waiting until the connection is closed, because the client can
    /// delay that.
    private func end(_ reason: String) {
        self.connection.close(reason)
        self.endCalls()
    }

    private func endCalls() {
        self.cancellation.cancel()
        self.waitCancellation.cancel()
        for call in self.state.withLock({ $0.connectionClosed() }) { call.end(.cancelled) }
    }

    /// Closes the connection if the client has not logged in or pinged in time. Otherwise checks again at the next
    /// deadline.
    private func checkTimeout() {
        switch self.state.withLock({ $0.checkTimeout(now: .now()) }) {
        case .checkAgain(let deadline):
            self.replaceTimer(
                self.connection.eventLoop.scheduleTask(deadline: deadline) { self.checkTimeout() }
            )
        case .closeConnection(let reason): self.connection.close(reason)
        case .none: self.replaceTimer(nil)
        }
    }

    private func replaceTimer(_ new: Scheduled<Void>?) {
        let old = self.timer.withLock { timer in
            defer { timer = new }
            return timer
        }
        old?.cancel()
    }
}

extension RPCRequest {
    /// The models to which the client needs access for this call.
    fileprivate var modelNames: Set<String> {
        let names: [String] =
            switch self.facade {
            case "Lease":
                (self.params["leases"]?.array ?? [self.params, self.params["after"] ?? [:]])
                    .prefix(LeaseCallLimits.itemsPerCall).compactMap { $0["model"]?.string }
            case "ModelManager": self.params.modelsInEntities ?? []
            case "Engine": [Model.firstName]
            default: []
            }
        return Set(names)
    }

    /// How long this call may wait for the local replica to catch up with the leader. This is at least one second, so
    /// that a call with a very short or invalid time-out gets its real error instead of `try again`.
    fileprivate var replicaTimeout: Duration {
        let longest = LeaseCallLimits.defaultTimeoutMilliseconds
        let requested = self.params["timeout-ms"]?.int.flatMap { $0 > 0 ? $0 : nil } ?? longest
        return .milliseconds(min(max(requested, 1_000), longest))
    }
}

extension FacadeCall {
    /// Waits until the account's rate limit allows another large read (scan). Throws if the delay would exceed the
    /// call's time-out, or if the task is cancelled.
    func waitForScanBudget(_ budget: ClientBudget?) async throws(RPCFailure) {
        let delay = budget?.charge(0) ?? .zero
        let isInTime =
            delay.wholeMilliseconds <= self.parameters["timeout-ms"]?.int ?? LeaseCallLimits.defaultTimeoutMilliseconds
        if delay == .zero || isInTime { _ = budget?.charge(ReadExecutor.startBytes) }
        if delay > .zero, isInTime { try? await EngineClock.real.sleep(for: delay) }
        guard Task.isCancelled || delay > .zero && !isInTime else { return }
        throw Task.isCancelled
            ? .cancelled : .tryAgain("the account reads too much", retryAfter: Int(delay.wholeMilliseconds))
    }
}

extension APISession.StateMachine.Ending {
    /// Ends the call. Do not call this while holding a lock, because `fail` runs code that may acquire the same lock.
    fileprivate func end(_ failure: RPCFailure) {
        switch self {
        case .cancel(let task): task.cancel()
        case .answer(let reply): reply.fail(failure)
        }
    }
}
