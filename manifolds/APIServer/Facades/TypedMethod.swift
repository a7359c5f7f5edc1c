import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire

/// The implementation of an `APIMethod`. It receives decoded parameters, and returns a value that the server encodes.
struct TypedMethod: Sendable {
    let name: String
    let method: Facade.Method

    /// A method that runs in a new task; see `Facade.Method.task`.
    static func task<Parameters, Response>(
        _ method: APIMethod<Parameters, Response>,
        kind: RPCCallKind = .ordinary,
        _ body: @escaping @Sendable (FacadeCall, Parameters) async throws(RPCFailure) -> Response
    ) -> TypedMethod {
        TypedMethod(
            name: method.name,
            method: .task(kind) { call async throws(RPCFailure) in
                .value(try Self.encode(try await body(call, try Self.decode(call.parameters))))
            }
        )
    }

    /// A method that returns its response immediately. It must not block.
    static func immediate<Response>(
        _ method: APIMethod<NoFields, Response>,
        _ body: @escaping @Sendable (FacadeCall) -> Response
    ) -> TypedMethod {
        TypedMethod(
            name: method.name,
            method: .immediate { call throws(RPCFailure) in
                _ = try Fields(call.parameters, knowing: [])
                return try Self.encode(body(call))
            }
        )
    }

    /// Decodes parameters. Rejects unknown fields, and texts that are empty, have more than 511 bytes or contain
    /// control characters.
    private static func decode<Parameters: Codable>(_ json: JSONValue) throws(RPCFailure) -> Parameters {
        let fields = try Fields(json, knowing: nil)
        let object = json.object ?? JSONObject()
        for field in object where field.value.string != nil { _ = try fields.text(field.key, bytes: 1...511) }
        let parameters: Parameters
        do { parameters = try JSONValue.object(object).decoded() } catch { throw .notValid(Self.describe(error)) }
        // The decoder silently ignores unknown fields. To find and reject them, encode the parameters again, and look
        // for fields that have disappeared.
        let used = try Self.encode(parameters)
        _ = try Fields(json, knowing: object.keys.filter { used[$0] != nil || fields.raw($0) == nil })
        return parameters
    }

    private static func describe(_ error: any Error) -> String {
        switch error as? DecodingError {
        case .keyNotFound(let key, _): return "\"\(key.stringValue)\" is required"
        case .valueNotFound(_, let context): return "\"\(context.codingPath.first?.stringValue ?? "")\" is required"
        case .typeMismatch(let type, let context):
            let expected =
                switch type {
                case is String.Type: context.codingPath.count > 1 ? "a list of strings" : "a string"
                case is Bool.Type: "true or false"
                case is any BinaryInteger.Type: "a whole number"
                default: "a list"
                }
            return "\"\(context.codingPath.first?.stringValue ?? "")\" must be \(expected)"
        default: return "a number in the parameters must be whole, not negative, and less than 2^63"
        }
    }

    private static func encode(_ value: some Encodable) throws(RPCFailure) -> JSONValue {
        do { return try JSONValue(encoding: value) } catch {
            throw RPCFailure(code: "", message: "cannot encode a message: \(error)")
        }
    }
}

extension Facade {
    init(name: String, version: Int, audience: Audience, role: Role = .agent, typedMethods: [TypedMethod]) {
        let methods = Dictionary(uniqueKeysWithValues: typedMethods.map { ($0.name, $0.method) })
        self.init(name: name, version: version, audience: audience, role: role, methods: methods)
    }
}
