package import HoldfastWire
package import NIOCore

/// A request to call a method.
package struct RPCRequest: Sendable, Hashable {
    /// Identifies the call, and is at least 1. The client chooses this number, and the response contains the same one.
    /// In the JSON message, this is the member `request-id`.
    package var id: UInt64
    /// The group of methods that the called method belongs to, for example `Lease`. In the JSON message, this is the
    /// member `type`.
    package var facade: String
    package var version: Int
    /// The id of the object that the call refers to. It is usually empty, because most methods do not refer to an
    /// object. In the JSON message, this is the member `id`.
    package var entity: String
    /// The name of the called method. In the JSON message, this is the member `request`.
    package var method: String
    /// The parameters of the method, which are always a JSON object. The object is empty if the message has no
    /// parameters.
    package var params: JSONValue

    package init(
        id: UInt64,
        facade: String,
        version: Int,
        entity: String = "",
        method: String,
        params: JSONValue = [:]
    ) {
        self.id = id
        self.facade = facade
        self.version = version
        self.entity = entity
        self.method = method
        self.params = params
    }
}

/// The error that the server returns for a failed call.
package struct RPCFailure: Error, Sendable, Hashable, CustomStringConvertible {
    /// The kind of the error, such as `not implemented`. It can be empty. Programs should check this code instead of
    /// the message.
    package var code: String
    package var message: String
    /// Details as a JSON object, such as the address of the leader.
    package var info: JSONValue?

    package init(code: String, message: String, info: JSONValue? = nil) {
        self.code = code
        self.message = message
        self.info = info
    }

    /// The message, followed by the code if there is one.
    package var description: String { self.code.isEmpty ? self.message : "\(self.message) (\(self.code))" }

    /// Creates the error for a call whose facade, version or method does not exist.
    package static func notImplemented(_ request: RPCRequest) -> RPCFailure {
        let call = "\(request.facade)(\(request.version)).\(request.method)"
        return RPCFailure(code: "not implemented", message: "no such request - method \(call) is not implemented")
    }

    /// Creates the error for a call that is malformed or has invalid parameters.
    package static func notValid(_ message: String) -> RPCFailure { RPCFailure(code: "not valid", message: message) }

    package static let shuttingDown = RPCFailure(
        code: "try again",
        message: "apiserver shutdown in progress, ask another controller"
    )

    package static let tooManyWaits = RPCFailure(
        code: "try again",
        message: "this connection has too many waits, watches and lists; open another connection",
        info: ["retry-after-ms": 5_000]
    )
}

/// The result of a successful call. It is always a JSON object.
package enum RPCResult: Sendable {
    case value(JSONValue)
    case text(ByteBuffer)
    /// A closure that appends the result to a buffer as JSON text. The server calls it on the connection's event loop.
    /// So the thread that answers the call does not have to encode the result.
    case writing(@Sendable (inout JSONWriter) -> Void)

    /// The result as JSON text.
    package var text: ByteBuffer {
        var text = ByteBuffer()
        switch self {
        case .value(let value): text.writeJSON(value)
        case .text(let encoded): return encoded
        case .writing(let write): text.writeJSON(with: write)
        }
        return text
    }

    /// The result as a `JSONValue`. For `writing`, this calls the closure and parses the text that it has written.
    package var value: JSONValue {
        get throws(JSONError) {
            if case .value(let value) = self { return value }
            return try JSONValue.parse(self.text, limits: JSONLimits(maximumBytes: .max))
        }
    }
}

/// A request or a response.
package struct RPCMessage: Sendable, Hashable {
    /// The request. If this message is a response, only `request.id` is set. It is the id of the request that was
    /// answered.
    package var request = RPCRequest(id: 0, facade: "", version: 0, method: "")
    var result: Result<JSONValue, RPCFailure> = .success([:])

    /// Whether this message is a request. Only requests have a facade or a method (the JSON members `type` and
    /// `request`).
    package var isRequest: Bool { !self.request.facade.isEmpty || !self.request.method.isEmpty }
}

/// The error for a message that cannot be read.
package struct RPCMessageError: Error, Sendable, Hashable, CustomStringConvertible {
    /// The message's id, if it could be read. Without an id, the error cannot be sent as a response.
    package var id: UInt64?
    package var cause: JSONError

    package var description: String { self.cause.description }
}

// MARK: Reading

extension RPCMessage {
    /// Reads one message. Members with unknown names are ignored, but they must be valid JSON.
    package static func parse(_ buffer: ByteBuffer, limits: JSONLimits) throws(RPCMessageError) -> RPCMessage {
        let result: Result<RPCMessage, RPCMessageError> = buffer.withUnsafeReadableBytes { bytes in
            var parser = MessageParser()
            do throws(JSONError) {
                let text = bytes.assumingMemoryBound(to: UInt8.self)
                try parser.read(text.span, limits: limits)
                return .success(parser.message)
            } catch {
                let id = parser.message.request.id
                return .failure(RPCMessageError(id: id == 0 ? nil : id, cause: error))
            }
        }
        return try result.get()
    }
}

/// Reads a message member by member. If a member is malformed, the parser has often already read the id of the message.
/// Then the server can send the error as a response with this id.
private struct MessageParser {
    private enum Field: Int {
        case id, facade, version, entity, method, params, response, error, errorCode, errorInfo

        init?(_ key: String) {
            switch key {
            case "request-id": self = .id
            case "type": self = .facade
            case "version": self = .version
            case "id": self = .entity
            case "request": self = .method
            case "params": self = .params
            case "response": self = .response
            case "error": self = .error
            case "error-code": self = .errorCode
            case "error-info": self = .errorInfo
            default: return nil
            }
        }

        var bit: UInt16 { 1 << self.rawValue }
    }

    var message = RPCMessage()
    private var failure = RPCFailure(code: "", message: "")
    /// The fields that have been read so far, with one bit for each `Field`.
    private var fields: UInt16 = 0
    /// The error for the first member whose value has the wrong JSON type or is out of range. It is thrown only after
    /// the whole message has been read, because the id of the message can be the last member, and the response needs
    /// this id.
    private var wrongKind: JSONError?

    mutating func read(_ bytes: Span<UInt8>, limits: JSONLimits) throws(JSONError) {
        var reader = try JSONReader(for: bytes, limits: limits)
        if try reader.enterObject(in: bytes) {
            repeat {
                let (key, offset) = try reader.key(in: bytes)
                try self.readMember(key, at: offset, in: bytes, from: &reader)
            } while try reader.moveToNextMember(in: bytes)
        }
        try reader.expectEnd(in: bytes)
        if let wrongKind = self.wrongKind { throw wrongKind }
        guard self.message.request.id > 0 else {
            throw JSONError(.wrongKind(member: "request-id", expected: "an integer of at least 1"), at: 0)
        }
        if !self.failure.message.isEmpty || !self.failure.code.isEmpty { self.message.result = .failure(self.failure) }
    }

    private mutating func readMember(
        _ key: String,
        at offset: Int,
        in bytes: Span<UInt8>,
        from reader: inout JSONReader
    ) throws(JSONError) {
        let value = try reader.value(in: bytes)
        guard let field = Field(key) else { return }
        guard self.fields & field.bit == 0 else { throw JSONError(.duplicateKey(key), at: offset) }
        self.fields |= field.bit
        switch (field, value) {
        case (_, .null): break
        case (.id, .int(let id)) where id >= 0: self.message.request.id = UInt64(id)
        case (.version, .int(let number)) where Int32(exactly: number) != nil:
            self.message.request.version = Int(number)
        case (.facade, .string(let text)): self.message.request.facade = text
        case (.entity, .string(let text)): self.message.request.entity = text
        case (.method, .string(let text)): self.message.request.method = text
        case (.params, .object): self.message.request.params = value
        case (.response, .object): self.message.result = .success(value)
        case (.error, .string(let text)): self.failure.message = text
        case (.errorCode, .string(let text)): self.failure.code = text
        case (.errorInfo, _): self.failure.info = value
        default:
            let expected =
                switch field {
                case .id: "an integer of at least 1"
                case .version: "an integer of 32 bits"
                case .params, .response: "an object"
                default: "a string"
                }
            self.wrongKind = self.wrongKind ?? JSONError(.wrongKind(member: key, expected: expected), at: offset)
        }
    }
}

// MARK: Writing

extension JSONWriter {
    package mutating func writeMessage(_ request: RPCRequest) {
        self.writeStaticString("{\"request-id\":")
        self.writeDecimal(request.id)
        self.writeStaticString(",\"type\":")
        self.writeJSON(request.facade)
        self.writeStaticString(",\"version\":")
        self.writeDecimal(Int64(request.version))
        if !request.entity.isEmpty {
            self.writeStaticString(",\"id\":")
            self.writeJSON(request.entity)
        }
        self.writeStaticString(",\"request\":")
        self.writeJSON(request.method)
        self.writeStaticString(",\"params\":")
        self.writeJSON(request.params)
        self.writeStaticString("}")
    }

    package mutating func writeMessage(answering id: UInt64, with result: Result<RPCResult, RPCFailure>) {
        self.writeStaticString("{\"request-id\":")
        self.writeDecimal(id)
        switch result {
        case .success(let answer):
            self.writeStaticString(",\"response\":")
            switch answer {
            case .value(let value): self.writeJSON(value.isNull ? [:] : value)
            case .text(let text): text.withUnsafeReadableBytes { self.writeBytes($0) }
            case .writing(let write): write(&self)
            }
        case .failure(let failure):
            self.writeStaticString(",\"error\":")
            // Write a text if both the error message and the code are empty. Otherwise clients would treat the response
            // as a success.
            self.writeJSON(failure.message.isEmpty && failure.code.isEmpty ? "unknown error" : failure.message)
            if !failure.code.isEmpty {
                self.writeStaticString(",\"error-code\":")
                self.writeJSON(failure.code)
            }
            if let info = failure.info {
                self.writeStaticString(",\"error-info\":")
                self.writeJSON(info)
            }
            self.writeStaticString(",\"response\":{}")
        }
        self.writeStaticString("}")
    }
}
