import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire

extension Facade {
    /// `Engine` version 1, with which operators query and control this controller's workers.
    static let engine = Facade(
        name: "Engine",
        version: 1,
        audience: .users,
        role: .operator,
        methods: Dictionary(uniqueKeysWithValues: EngineMethod.allCases.map { ($0.rawValue, .engine($0)) })
    )
}

extension Facade.Method {
    /// The allowed length of each text parameter, in bytes.
    private static let nameBytes = 1...200
    /// The limits for parsing the engine's answers. They are higher than the default limits, because reports can be
    /// long.
    private static let answerLimits = JSONLimits(maximumBytes: 64 << 20, maximumDepth: 256)

    /// Creates a method that checks its parameters and passes the call to the engine.
    fileprivate static func engine(_ method: EngineMethod) -> Self {
        .task(method.changesWorker ? .ordinary : .scan) { call async throws(RPCFailure) in
            guard call.client.operatesCluster else { throw .permissionDenied("this requires the model controller") }
            if method == .fail, !call.services.faultInjection {
                throw RPCFailure(
                    code: "forbidden",
                    message: "fault injection is off: set \"fault-injection\": true in the controller's configuration"
                )
            }
            let known = method.fields.map(\.rawValue)
            let fields = try Fields(call.parameters, knowing: known)
            for key in known { _ = try fields.text(key, bytes: Self.nameBytes) }
            let name = method.fields.contains(.name) ? try fields.requiredText("name", bytes: Self.nameBytes) : ""
            if method.changesWorker {
                try await call.confirmAccount(for: method)
                // Log the request before it is carried out, because it can stop the API server.
                call.services.audit.record(
                    .workerChanged,
                    call.client,
                    "requested to \(method.rawValue.lowercased()) the worker \(name)"
                )
            }
            var parameters = call.parameters
            if case .null = parameters { parameters = .object(JSONObject()) }
            do {
                let answer = try await call.services.engine.call(method.rawValue, parameters: parameters.serialized)
                return .value(try JSONValue.parse(answer, limits: Self.answerLimits))
            } catch let error as EngineAccessError {
                throw RPCFailure(code: error.code, message: error.message)
            } catch {
                throw RPCFailure(code: "", message: "cannot read the engine's answer: \(error)")
            }
        }
    }
}

extension FacadeCall {
    /// Throws unless the leader confirms the caller's account, which may have been removed while this controller was
    /// cut off. A worker can still be resumed while those that would ask the leader are down.
    fileprivate func confirmAccount(for method: EngineMethod) async throws(RPCFailure) {
        let services: APIServices = self.services
        let canAsk: Bool =
            services.raft.current != nil && services.leases.current != nil && services.health.outages.isEmpty
        guard canAsk || method != .resume else { return }
        do { _ = try await self.currentAccounts() } catch {
            guard error.code != RPCFailure.permissionDenied.code else { throw error }
            throw .refused("no leader has confirmed your account: try again, or use --socket on the controller's host")
        }
    }
}
