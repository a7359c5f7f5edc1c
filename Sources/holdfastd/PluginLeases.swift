import ControllerServices
import DependencyEngine
import HoldfastClient
import HoldfastController
import HoldfastExternalPrograms
import HoldfastHolding
import HoldfastLeadership
import HoldfastLeases
import HoldfastManifolds
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOCore
import ProcessWorkers

/// The leases of the cluster, for plugins. All operations use this controller's lease manager.
///
/// This type conforms to `HoldingOperations`, so that the code of the client library can extend its held leases.
struct PluginLeases: LeaseAccess, ProgramLeases, HoldingOperations, OperationSender {
    private static let namespace = "lease"
    private static let longestList = 10_000
    private static let timeout = LeaseClient.defaultTimeout

    let service: any LeaseService
    let identity: ControllerIdentity

    /// The UUID of the model `controller`.
    private var model: String { self.identity.model }

    // MARK: For plugins

    func program(_ program: Program, holding name: String, on terms: ServiceLease) throws -> Program {
        guard terms.priority == 0, terms.slots == 1 else {
            throw LeaseClientError(
                .notValid,
                "the plugins of a controller have no priorities or slots: run this program with holdfast-agent"
            )
        }
        let lease = HoldfastClient.Lease(name, namespace: Self.namespace)
        let contender = Contender(
            holder: terms.holder ?? "controller-\(self.identity.id)",
            for: terms.duration,
            grace: terms.grace,
            value: terms.value
        )
        return program.holding(lease) { check, _, onWait in
            let held = try await Candidacy(for: lease, as: contender, check: check).hold { contender, _ in
                [try await self.hold(lease, as: contender, waiting: nil, onWait: onWait)]
            }
            return (held[0], record: nil)
        }
    }

    func withLease<Value: Sendable>(
        _ name: String,
        holder: String,
        for duration: Duration,
        waiting: Duration?,
        _ body: @escaping @Sendable (UInt64) async throws -> Value
    ) async throws -> Value {
        do {
            let lease = HoldfastClient.Lease(name, namespace: Self.namespace)
            let held = try await self.hold(lease, as: Contender(holder: holder, for: duration), waiting: waiting)
            return try await held.run { try await body($0.token) }
        } catch let error as LeaseClientError {
            let code: ControllerServiceError.Code =
                switch error.code {
                case .leaseHeld: .leaseHeld
                case .leaseLost: .leaseLost
                case .notValid: .notValid
                default: .unavailable
                }
            throw ControllerServiceError(code, error.message)
        }
    }

    func list(prefix: String) async throws -> [ControllerServices.LeaseStatus] {
        let query = LeaseQuery(
            namespace: Self.namespace,
            model: self.model,
            prefix: prefix,
            limit: Self.longestList + 1
        )
        let records = try await self.read { try await self.service.list(query, timeout: Self.timeout) }
        guard records.count <= Self.longestList else {
            throw ControllerServiceError(.notValid, "more than \(Self.longestList) leases match: use a longer prefix")
        }
        return records.compactMap { record in
            record.grant.map { LeaseStatus(name: record.key.name, holder: $0.holder.name, token: $0.token.rawValue) }
        }
    }

    func watch(prefix: String, _ body: ([ControllerServices.LeaseStatus]) async throws -> Void) async throws {
        // Start at a position that is older than all stored changes. The first query then returns immediately and
        // reports a gap, so `body` is called with the current list.
        var position = WatchCursor(index: 0, offset: 0)
        while true {
            let query = HoldfastController.WatchQuery(
                namespace: Self.namespace,
                model: self.model,
                prefix: prefix,
                after: position,
                limit: Self.longestList
            )
            let answer = try await self.read { try await self.service.watch(query, timeout: .seconds(60)) }
            position = answer.cursor
            if answer.gap || !answer.changes.isEmpty { try await body(try await self.list(prefix: prefix)) }
        }
    }

    private func read<Answer>(_ body: () async throws -> Answer) async throws -> Answer {
        do { return try await body() } catch let error as LeaseServiceError {
            throw ControllerServiceError(.unavailable, error.description)
        }
    }

    // MARK: Operations for holding a lease

    func readySender(for request: HoldingRequest) -> (any OperationSender)? { self }
    func makeSender(for request: HoldingRequest, timeout: Duration) -> any OperationSender { self }

    func send(
        _ request: HoldingRequest,
        timeout: Duration,
        completion: @escaping @Sendable (Result<LeaseResult, any Error>) -> Void
    ) {
        let (lease, id, token) =
            switch request {
            case .claim(let request): (request.lease, request.operation, request.standbyToken)
            case .extend(let request): (request.lease, request.operation, request.token)
            case .revoke(let request): (request.lease, request.operation, request.token)
            }
        let operation = LeaseOperation(
            id: HoldfastLeases.OperationID(high: .random(in: .min ... .max), low: .random(in: .min ... .max)),
            notAfter: .zero,
            command: Self.command(for: request, on: self.key(of: lease)),
            token: token.map { FencingToken($0) }
        )
        self.service.perform(
            LeaseCall(operations: [operation], timeout: timeout) { _, outcomes in
                // Continue in a new task, because the lease manager can call this closure on Raft's event loop, which
                // must not be delayed.
                Task(executorPreference: Engine.threads) {
                    // Encode the outcome as the API server does, and parse it as a client does. So plugins get the same
                    // results as remote clients.
                    var json = ByteBuffer()
                    json.writeJSON { $0.writeOutcome(outcomes[0], of: operation) }
                    completion(Result { try LeaseResult(JSONValue.parse(json), of: lease, id).validated() })
                }
            }
        )
    }

    private static func command(for request: HoldingRequest, on key: LeaseKey) -> LeaseCommand {
        switch request {
        case .claim(let claim), .extend(let claim):
            let (holder, milliseconds) = (
                Holder(claim.holder, instance: claim.instance), UInt64(clamping: claim.duration.wholeMilliseconds)
            )
            if case .extend = request { return .extend(key, holder: holder, milliseconds: milliseconds) }
            guard let priority = claim.priority else { return .claim(key, holder: holder, milliseconds: milliseconds) }
            return .candidate(
                key,
                holder: holder,
                milliseconds: milliseconds,
                priority: UInt8(clamping: priority),
                requestsHandover: claim.requestsHandover
            )
        case .revoke(let revoke):
            return .revoke(
                key,
                holder: revoke.holder.map { Holder($0, instance: revoke.instance) },
                force: revoke.force
            )
        }
    }

    /// Does nothing. A remote client uses this call to prevent an abandoned claim from being applied later. Plugins do
    /// not need that, because their claims request only a short duration.
    func resolve(_ claim: ClaimRequest, timeout: Duration) {}

    /// Does nothing, because plugins use only their own controller.
    func useAnotherController() {}

    func wait(for request: WaitRequest) async throws -> Bool {
        let (claim, key) = (request.claim, self.key(of: request.claim.lease))
        let condition: WaitCondition =
            switch request.event {
            case .granted: .held(by: Holder(claim.holder, instance: claim.instance))
            case .changed(let number): .changed(since: number, orRevoking: request.orRevoking)
            }
        let result = await self.result { cancellation, completion in
            self.service.whenFree(key, or: condition, timeout: request.timeout, cancellation: cancellation, completion)
        }
        switch result {
        case .success(let outcome): return outcome != .timedOut
        case .failure(let error): throw LeaseClientError(.unreachable, error.description)
        }
    }

    private func key(of lease: HoldfastClient.Lease) -> LeaseKey {
        LeaseKey(namespace: lease.namespace, model: self.model, name: lease.name)
    }

    /// Makes a call that returns its result through a closure. If the current task is cancelled, cancels the call.
    private func result<Value: Sendable>(
        of call: (CancellationToken, @escaping @Sendable (Value) -> Void) -> Void
    ) async -> Value {
        let cancellation = CancellationToken()
        return await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                call(cancellation) { continuation.resume(returning: $0) }
            }
        } onCancel: {
            cancellation.cancel()
        }
    }
}
