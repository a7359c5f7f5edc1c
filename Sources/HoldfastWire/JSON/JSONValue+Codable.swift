import FoundationEssentials

extension JSONValue {
    /// Decodes this value with `JSONDecoder`, and throws its errors. Use this for rare messages, where speed does not
    /// matter.
    package func decoded<Value: Decodable>(as type: Value.Type = Value.self) throws -> Value {
        try JSONDecoder().decode(type, from: Data(self.serialized))
    }

    /// Encodes a value with `JSONEncoder`, and throws its errors. The keys of objects are sorted.
    package init(encoding value: some Encodable) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        self = try .parse(Array(try encoder.encode(value)), limits: JSONLimits(maximumBytes: .max, maximumDepth: 256))
    }
}
