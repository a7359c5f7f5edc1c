import FoundationEssentials

extension JSONValue {
    /// Decodes this value with `JSONDecoder`, and throws its errors. Use this for rare messages, where speed does not matter.
    package func decoded<Value: Decodable>(as type: Value.Type = Value.self) throws -> Value {
        try JSONDecoder().decode(type, from: Data(self.serialized))
    }
}
