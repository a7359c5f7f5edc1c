import HoldfastResources
import JSON
import Leases
import RPC
import RPCServer

extension Facade {
    /// `Engine` version 1, with which operators query and control this controller's workers.
    static let engine = Facade(
        name: "Engine",
        version: 1,
        audience: .users,
        role: .operator,
        methods: [
            "Report": .engine("Report", knowing: []),
            "Plugins": .engine("Plugins", knowing: []),
            "Why": .engine("Why", knowing: ["name"], requiring: "name"),
            "Impact": .engine("Impact", knowing: ["name"], requiring: "name"),
            "Graph": .engine("Graph", knowing: ["format", "focus", "edges", "nested"]),
            "Timeline": .engine("Timeline", knowing: ["window", "format"]),
            "Fail": .engine("Fail", knowing: ["name"], requiring: "name", injectsFault: true),
            "Bounce": .engine("Bounce", knowing: ["name"], requiring: "name"),
            "Park": .engine("Park", knowing: ["name"], requiring: "name"),
            "Resume": .engine("Resume", knowing: ["name"], requiring: "name"),
        ]
    )
}

extension Facade.Method {
    /// The allowed length of each text parameter, in bytes.
    private static let nameBytes = 1...200
    /// The limits for parsing the engine's answers. They are higher than the default limits, because reports can be
    /// long.
    private static let answerLimits = JSONLimits(maximumBytes: 64 << 20, maximumDepth: 256)

    /// Creates a method that checks its parameters and passes the call to the engine.
    ///
    /// - Parameters:
    ///   - known: the allowed parameters, which are all texts.
    ///   - required: the parameter that must not be missing, if any.
    ///   - injectsFault: whether the method is available only if the configuration allows fault injection.
    fileprivate static func engine(
        _ method: String,
        knowing known: [String],
        requiring required: String? = nil,
        injectsFault: Bool = false
    ) -> Self {
        let isChange = engineChanges.contains(method)
        return .task(isChange ? .ordinary : .scan) { call async throws(RPCFailure) in
            guard call.client.operatesCluster else { throw .permissionDenied("this requires the model controller") }
            if injectsFault, !call.services.faultInjection {
                throw RPCFailure(
                    code: "forbidden",
                    message: "fault injection is off: set \"fault-injection\": true in the controller's configuration"
                )
            }
            let fields = try Fields(call.parameters, knowing: known)
            for key in known { _ = try fields.text(key, bytes: Self.nameBytes) }
            if let required { _ = try fields.requiredText(required, bytes: Self.nameBytes) }
            if isChange {
                // Log the request before it is carried out, because it can stop the API server.
                let name = call.parameters["name"]?.string ?? ""
                call.services.audit.record(
                    .workerChanged,
                    call.client,
                    "requested to \(method.lowercased()) the worker \(name)"
                )
            }
            var parameters = call.parameters
            if case .null = parameters { parameters = .object(JSONObject()) }
            do {
                let answer = try await call.services.engine.call(method, parameters: parameters.serialized)
                return .value(try JSONValue.parse(answer, limits: Self.answerLimits))
            } catch let error as EngineAccessError {
                throw RPCFailure(code: error.code, message: error.message)
            } catch {
                throw RPCFailure(code: "", message: "cannot read the engine's answer: \(error)")
            }
        }
    }
}
