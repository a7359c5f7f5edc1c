import HoldfastRPC
import HoldfastWire

/// Reads the fields of a JSON object. If a field is invalid, the error message names the field and its rule.
///
/// A field with the value `null` counts as missing, because Juju's clients send such fields.
struct Fields: Sendable {
    private let object: JSONObject

    /// Reads the fields of `value`, which must be an object or `null`.
    ///
    /// - Parameters:
    ///   - known: the allowed fields. All other fields are rejected, so that a misspelt option is not ignored. `nil`
    ///     allows all fields. The facades for Juju's clients pass `nil`, because newer clients send additional fields.
    ///   - what: the name of the object in error messages.
    init(_ value: JSONValue, knowing known: [String]?, of what: String = "the parameters") throws(RPCFailure) {
        switch value {
        case .object(let object): self.object = object
        case .null: self.object = JSONObject()
        case .bool, .int, .double, .string, .array: throw .notValid("\(what) must be an object")
        }
        if let known {
            for key in self.object.keys where !known.contains(key) {
                throw .notValid("unknown field \"\(key.excerpt)\"")
            }
        }
    }

    private func value(_ key: String) -> JSONValue? {
        guard let value = self.object[key], !value.isNull else { return nil }
        return value
    }

    /// Returns a text, or `nil` if the field is missing. Throws if the value is not a text, or if its length in UTF-8
    /// is not in `bytes`. Also throws if the text contains control characters, which would corrupt terminals and logs.
    func text(_ key: String, bytes: ClosedRange<Int>) throws(RPCFailure) -> String? {
        guard let value = self.value(key) else { return nil }
        guard case .string(let text) = value else { throw .notValid("\"\(key)\" must be a string") }
        let length = text.utf8.count
        guard bytes.contains(length) else {
            throw .notValid(
                length == 0
                    ? "\"\(key)\" must not be empty"
                    : "\"\(key)\" must have from \(bytes.lowerBound) to \(bytes.upperBound) bytes, not \(length)"
            )
        }
        guard !text.unicodeScalars.contains(where: { $0.value < 0x20 || (0x7f...0x9f).contains($0.value) }) else {
            throw .notValid("\"\(key)\" must not contain control characters")
        }
        return text
    }

    func requiredText(_ key: String, bytes: ClosedRange<Int>) throws(RPCFailure) -> String {
        guard let text = try self.text(key, bytes: bytes) else { throw .notValid("\"\(key)\" is required") }
        return text
    }

    /// Returns a whole number, or `nil` if the field is missing. Throws if the value is not a whole number in `range`.
    /// `unit` is a plural for error messages, for example `milliseconds`.
    func whole(_ key: String, in range: ClosedRange<Int64>, unit: String) throws(RPCFailure) -> Int64? {
        guard let value = self.value(key) else { return nil }
        var outOfRange: String { "\"\(key)\" must be from \(range.lowerBound) to \(range.upperBound)" }
        let number: Int64
        switch value {
        case .int(let int): number = int
        case .double(let double) where double.rounded() == double:
            // The client sent a whole number in another notation, for example 3e4. A number that does not fit into 64
            // bits is also outside `range`.
            guard let int = Int64(exactly: double) else { throw .notValid("\(outOfRange) \(unit)") }
            number = int
        case .null, .bool, .double, .string, .array, .object:
            throw .notValid("\"\(key)\" must be a whole number of \(unit)")
        }
        guard range.contains(number) else { throw .notValid("\(outOfRange) \(unit), not \(number)") }
        return number
    }

    /// Returns a number. Throws if the field is missing or not a number. `unit` is a plural for error messages, for
    /// example `seconds`.
    func number(_ key: String, unit: String) throws(RPCFailure) -> Double {
        switch self.value(key) {
        case .int(let int): return Double(int)
        case .double(let double): return double
        case nil: throw .notValid("\"\(key)\" is required")
        case .null, .bool, .string, .array, .object: throw .notValid("\"\(key)\" must be a number of \(unit)")
        }
    }

    func flag(_ key: String) throws(RPCFailure) -> Bool? {
        switch self.value(key) {
        case .bool(let flag): return flag
        case nil: return nil
        case .null, .int, .double, .string, .array, .object: throw .notValid("\"\(key)\" must be true or false")
        }
    }

    /// Returns a list. Throws if the field is missing or not a list, or if the list has more than `limit` items.
    func list(_ key: String, atMost limit: Int) throws(RPCFailure) -> [JSONValue] {
        guard let value = self.value(key) else { throw .notValid("\"\(key)\" is required") }
        guard case .array(let items) = value else { throw .notValid("\"\(key)\" must be a list") }
        guard items.count <= limit else {
            throw .notValid("\"\(key)\" must have at most \(limit) items a call, not \(items.count)")
        }
        return items
    }

    /// Returns a field with a value of any type, or `nil` if the field is missing.
    func raw(_ key: String) -> JSONValue? { self.value(key) }
}
