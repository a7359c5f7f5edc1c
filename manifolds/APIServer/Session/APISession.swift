import ClusterIdentity
import DependencyEngine
import HoldfastResources
import Leases
import NIOConcurrencyHelpers
import NIOCore
import RPC

/// The session of one client connection. It handles the log-in, passes calls to the API methods (see `Facade`), and
/// ends the calls in progress when the connection closes.
///
/// All methods are called on the connection's event loop. The responses to calls can come from any thread.
final class APISession: RPCHandler {
    private let connection: RPCConnectionInfo
    private let route: APIRoute
    /// This controller's identity (certificate and accounts) at the time when the connection began.
    private let identity: ControllerIdentity
    private let services: APIServices
    private let registry: FacadeRegistry
    private let state: NIOLockedValueBox<StateMachine>
    /// This token is cancelled when the connection closes.
    private let cancellation = CancellationToken()
    /// This token is cancelled when the connection closes or the server stops.
    private let waitCancellation = CancellationToken()
    private let timer = NIOLockedValueBox<Scheduled<Void>?>(nil)

    init(
        connection: RPCConnectionInfo,
        route: APIRoute,
        services: APIServices,
        registry: FacadeRegistry,
        limits: SessionLimits
    ) {
        self.connection = connection
        self.route = route
        self.identity = services.identity
        self.services = services
        self.registry = registry
        self.state = NIOLockedValueBox(StateMachine(limits: limits, now: .now()))
        services.meter.opened(route)
        self.checkTimeout()
        services.gate.add(connection.id) { [state, waitCancellation] in
            waitCancellation.cancel()
            for call in state.withLockedValue({ $0.endWaits() }) { call.end(.stopping) }
        }
    }

    // MARK: Requests

    func handle(_ request: RPCRequest, reply: RPCReply) {
        let name = RPCCallName(facade: request.facade, version: request.version, method: request.method)
        let reply = self.services.meter.counting(name, reply)
        guard self.services.gate.isOpen else { return reply.fail(.stopping) }
        guard let caller = self.state.withLockedValue({ $0.caller }) else {
            return Login.isMeant(by: request) ? self.logIn(request, reply) : reply.fail(.notLoggedIn)
        }
        do throws(RPCFailure) {
            let call = FacadeCall(
                parameters: request.params,
                caller: caller,
                model: self.identity.model,
                services: self.services,
                cancellation: self.cancellation,
                waitCancellation: self.waitCancellation,
                eventLoop: self.connection.eventLoop,
                pinged: { [state] in state.withLockedValue { $0.pinged(now: .now()) } }
            )
            switch try self.registry.method(request, for: caller) {
            case .callback(isWait: false, let start): try start(call, reply)
            case .callback(isWait: true, let start): try self.wait(start, call, reply)
            case .task(let isWait, let answer): self.run(answer, call, isWait: isWait, reply)
            }
        } catch {
            reply.fail(error)
        }
    }

    func isWait(_ request: RPCRequest) -> Bool {
        guard let caller = self.state.withLockedValue({ $0.caller }) else { return false }
        switch try? self.registry.method(request, for: caller) {
        case .callback(let isWait, _), .task(let isWait, _): return isWait
        case nil: return false
        }
    }

    func readFrequentCall(_ call: RPCCallName, _ parameters: UnsafeBufferPointer<UInt8>) -> ((RPCReply) -> Void)? {
        guard call.facade == Facade.lease.name, call.version == Facade.lease.version,
            let method = BulkFastPath.Method(rawValue: call.method),
            self.services.gate.isOpen, let caller = self.state.withLockedValue({ $0.caller }),
            Facade.lease.audience.admits(caller),
            let (operations, timeout) = BulkFastPath.read(
                method,
                parameters,
                model: self.identity.model,
                now: self.services.globalTime
            )
        else { return nil }
        return { reply in
            self.services.perform(
                operations,
                timeout: timeout,
                cancellation: self.cancellation,
                self.services.meter.counting(call, reply)
            )
        }
    }

    private func logIn(_ request: RPCRequest, _ reply: RPCReply) {
        do throws(RPCFailure) {
            let caller = try Login(request.params)
                .caller(among: self.identity, certificate: self.connection.peerCertificate)
            if case .model(let model) = self.route, model != self.identity.model { throw .unknownModel(model) }
            self.state.withLockedValue { $0.loggedIn(as: caller, now: .now()) }
            // The timer is still set to the time limit for the log-in. Set it again: an agent must now call
            // `Pinger.Ping` in time, and a user has no time limit.
            self.checkTimeout()
            reply.succeed(
                .object(Login.welcome(caller, route: self.route, services: self.services, registry: self.registry))
            )
        } catch {
            reply.fail(error)
            if self.state.withLockedValue({ $0.loginFailed() }) { self.connection.close("too many failed logins") }
        }
    }

    /// Starts a call that waits for an event, for example until a lease is free. This creates no task, so many clients
    /// can wait. The call ends when the method replies, the connection closes or the server stops.
    private func wait(
        _ start: (FacadeCall, RPCReply) throws(RPCFailure) -> Void,
        _ call: FacadeCall,
        _ reply: RPCReply
    ) throws(RPCFailure) {
        guard let id = self.state.withLockedValue({ $0.beginCall(isWait: true) }) else { throw .stopping }
        let tracked = RPCReply { [state] result in
            state.withLockedValue { $0.endCall(id) }
            reply.complete(result)
        }
        guard self.state.withLockedValue({ $0.callStarted(id, .answer(tracked)) }) else {
            return tracked.fail(.stopping)
        }
        do throws(RPCFailure) {
            try start(call, tracked)
        } catch {
            tracked.fail(error)
        }
    }

    /// Runs a call in a task, which is cancelled when the connection closes. If `isWait` is true, the task is also
    /// cancelled when the server stops.
    private func run(
        _ answer: @escaping @Sendable (FacadeCall) async throws(RPCFailure) -> RPCResult,
        _ call: FacadeCall,
        isWait: Bool,
        _ reply: RPCReply
    ) {
        guard let id = self.state.withLockedValue({ $0.beginCall(isWait: isWait) }) else {
            return reply.fail(.stopping)
        }
        let (state, gate) = (self.state, self.services.gate)
        let task = Task {
            do throws(RPCFailure) {
                reply.complete(.success(try await answer(call)))
            } catch {
                // If the task was cancelled because the server is stopping, return `stopping`. Clients then repeat the
                // call on another controller.
                reply.fail(error == .cancelled && !gate.isOpen ? .stopping : error)
            }
            state.withLockedValue { $0.endCall(id) }
        }
        if !self.state.withLockedValue({ $0.callStarted(id, .cancel(task)) }) { task.cancel() }
    }

    // MARK: Closing

    func connectionClosed() {
        self.services.gate.remove(self.connection.id)
        self.services.meter.closed(self.route)
        self.replaceTimer(nil)
        self.cancellation.cancel()
        self.waitCancellation.cancel()
        for call in self.state.withLockedValue({ $0.connectionClosed() }) { call.end(.cancelled) }
    }

    /// Closes the connection if the client has not logged in or pinged in time. Otherwise checks again at the next
    /// deadline.
    private func checkTimeout() {
        switch self.state.withLockedValue({ $0.checkTimeout(now: .now()) }) {
        case .checkAgain(let deadline):
            self.replaceTimer(
                self.connection.eventLoop.scheduleTask(deadline: deadline) { [weak self] in
                    self?.checkTimeout()
                    return
                }
            )
        case .closeConnection(let reason): self.connection.close(reason)
        case .none: self.replaceTimer(nil)
        }
    }

    private func replaceTimer(_ new: Scheduled<Void>?) {
        let old = self.timer.withLockedValue { timer in
            defer { timer = new }
            return timer
        }
        old?.cancel()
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
