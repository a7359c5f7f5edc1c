package import NIOCore

/// Any JSON value.
///
/// A number that has neither a fraction nor an exponent is read as `int` if it fits into an `Int64`. All other numbers
/// are read as `double`. Numbers that are too large for a `double` are rejected.
package enum JSONValue: Hashable, Sendable {
    case null
    case bool(Bool)
    case int(Int64)
    case double(Double)
    case string(String)
    case array([JSONValue])
    case object(JSONObject)
}

extension JSONValue {
    /// Parses `bytes`, which must contain exactly one JSON value.
    package static func parse(_ bytes: [UInt8], limits: JSONLimits = .init()) throws(JSONError) -> JSONValue {
        try bytes.withUnsafeBufferPointer { Self.parse(text: $0, limits: limits) }.get()
    }

    /// Parses the readable bytes of `buffer`, which must contain exactly one JSON value.
    package static func parse(_ buffer: ByteBuffer, limits: JSONLimits = .init()) throws(JSONError) -> JSONValue {
        let result: Result<JSONValue, JSONError> = buffer.withUnsafeReadableBytes {
            Self.parse(text: $0.assumingMemoryBound(to: UInt8.self), limits: limits)
        }
        return try result.get()
    }

    /// Parses `text`, which must contain exactly one JSON value.
    package static func parse(_ text: String, limits: JSONLimits = .init()) throws(JSONError) -> JSONValue {
        try Self.parse(Array(text.utf8), limits: limits)
    }

    private static func parse(text: UnsafeBufferPointer<UInt8>, limits: JSONLimits) -> Result<JSONValue, JSONError> {
        Result { () throws(JSONError) in
            let bytes = text.span
            var reader = try JSONReader(for: bytes, limits: limits)
            let value = try reader.value(in: bytes)
            try reader.expectEnd(in: bytes)
            return value
        }
    }

    /// The value as JSON without white space. The members of objects keep their order.
    package var serialized: [UInt8] {
        var buffer = ByteBuffer()
        buffer.writeJSON(self)
        return Array(buffer.readableBytesView)
    }
}

extension JSONValue: CustomStringConvertible {
    package var description: String { String(decoding: self.serialized, as: UTF8.self) }
}

// MARK: Reading a value of one kind

extension JSONValue {
    package var string: String? { if case .string(let value) = self { value } else { nil } }
    package var bool: Bool? { if case .bool(let value) = self { value } else { nil } }
    /// The integer, or `nil` for all other kinds, including doubles.
    package var int: Int64? { if case .int(let value) = self { value } else { nil } }
    /// The number as a double. Integers are converted. `nil` if the value is not a number.
    package var double: Double? {
        switch self {
        case .double(let value): value
        case .int(let value): Double(value)
        case .null, .bool, .string, .array, .object: nil
        }
    }
    package var array: [JSONValue]? { if case .array(let value) = self { value } else { nil } }
    package var object: JSONObject? { if case .object(let value) = self { value } else { nil } }
    package var isNull: Bool { self == .null }

    /// The member named `key`, or `nil` if it does not exist or this is not an object.
    package subscript(key: String) -> JSONValue? { self.object?[key] }

    /// The kind of this value, for error messages.
    package var kind: String {
        switch self {
        case .null: "null"
        case .bool: "a boolean"
        case .int: "an integer"
        case .double: "a number"
        case .string: "a string"
        case .array: "an array"
        case .object: "an object"
        }
    }
}

// MARK: Literals

extension JSONValue: ExpressibleByNilLiteral, ExpressibleByBooleanLiteral, ExpressibleByIntegerLiteral,
    ExpressibleByFloatLiteral, ExpressibleByStringInterpolation, ExpressibleByArrayLiteral,
    ExpressibleByDictionaryLiteral
{
    package init(nilLiteral: ()) { self = .null }
    package init(booleanLiteral value: Bool) { self = .bool(value) }
    package init(integerLiteral value: Int64) { self = .int(value) }
    package init(floatLiteral value: Double) { self = .double(value) }
    package init(stringLiteral value: String) { self = .string(value) }
    package init(arrayLiteral elements: JSONValue...) { self = .array(elements) }
    /// Creates an object from a literal such as `["id": 1]`. The process crashes if a key occurs twice.
    package init(dictionaryLiteral elements: (String, JSONValue)...) { self = .object(JSONObject(literal: elements)) }
}

// MARK: Objects

/// A JSON object that keeps the order of its members. Two objects are equal only if their members also have the same
/// order.
///
/// A lookup compares the key with one member after the other. This is fast enough, because the objects in messages have
/// few members.
package struct JSONObject: Hashable, Sendable {
    package struct Member: Hashable, Sendable {
        package var key: String
        package var value: JSONValue

        package init(key: String, value: JSONValue) {
            self.key = key
            self.value = value
        }
    }

    /// All members in order. Their keys are unique.
    package private(set) var members: [Member]

    package init() { self.members = [] }

    package init(capacity: Int) {
        self.members = []
        self.members.reserveCapacity(capacity)
    }

    package init(uniqueMembers members: [Member]) { self.members = members }

    init(literal elements: [(String, JSONValue)]) {
        self.members = []
        for (key, value) in elements {
            precondition(self[key] == nil, "the key \"\(key)\" occurs twice in a literal")
            self.members.append(Member(key: key, value: value))
        }
    }

    package var count: Int { self.members.count }
    package var isEmpty: Bool { self.members.isEmpty }
    package var keys: [String] { self.members.map(\.key) }

    /// The value of the member with this key, or `nil` if there is no such member. Setting `nil` removes the member.
    /// Setting a value for a new key appends a member.
    package subscript(key: String) -> JSONValue? {
        get { self.members.first { $0.key == key }?.value }
        set {
            let index = self.members.firstIndex { $0.key == key }
            switch (index, newValue) {
            case (let index?, let value?): self.members[index].value = value
            case (let index?, nil): self.members.remove(at: index)
            case (nil, let value?): self.members.append(Member(key: key, value: value))
            case (nil, nil): break
            }
        }
    }

    /// Appends a member. The object must not have this key yet. Only debug builds check this.
    package mutating func append(_ key: String, _ value: JSONValue) {
        assert(self[key] == nil, "the object already has the key \"\(key)\"")
        self.members.append(Member(key: key, value: value))
    }
}

extension JSONObject: ExpressibleByDictionaryLiteral {
    /// Creates an object from a literal such as `["id": 1]`. The process crashes if a key occurs twice.
    package init(dictionaryLiteral elements: (String, JSONValue)...) { self.init(literal: elements) }
}

extension JSONObject: Sequence {
    package func makeIterator() -> IndexingIterator<[Member]> { self.members.makeIterator() }
}
