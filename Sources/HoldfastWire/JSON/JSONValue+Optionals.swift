import HoldfastUtilities

extension JSONValue {
    package static func milliseconds(_ duration: Duration?) -> JSONValue? {
        duration.map { .int($0.wholeMilliseconds) }
    }

    package static func number(_ number: UInt64?) -> JSONValue? { number.map { .int(Int64(clamping: $0)) } }

    package static func text(_ text: String?) -> JSONValue? { text.map { .string($0) } }

    /// Creates a JSON object. Members that are `nil` are omitted.
    package static func members(_ members: KeyValuePairs<String, JSONValue?>) -> JSONValue {
        var object = JSONObject()
        for (key, value) in members { if let value { object.append(key, value) } }
        return .object(object)
    }

    /// Creates a JSON object whose values are strings, with its keys in sorted order.
    package init(_ texts: [String: String]) {
        var object = JSONObject()
        for (key, text) in texts.sorted(by: <) { object.append(key, .string(text)) }
        self = .object(object)
    }
}
