/// An encoder that only collects the members of a structure or a dictionary by their coding keys. It keeps each member
/// as a Swift value, and does not encode it.
final class DefaultValues: Encoder {
    private var values: [String: Any]?
    private var isPlain = true

    /// Returns the members of a structure or a dictionary by their coding keys. Returns nil for other kinds of values,
    /// such as numbers, lists and enumerations.
    static func of(_ value: Any) -> [String: Any]? {
        let encoder = DefaultValues()
        try? (value as? any Encodable)?.encode(to: encoder)
        return encoder.isPlain ? encoder.values : nil
    }

    let codingPath: [any CodingKey] = []
    let userInfo: [CodingUserInfoKey: Any] = [:]

    func container<Key>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        self.values = self.values ?? [:]
        return KeyedEncodingContainer(Members(encoder: self))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer { Ignored() }
    func singleValueContainer() -> any SingleValueEncodingContainer { Ignored() }

    private struct Members<Key: CodingKey>: KeyedEncodingContainerProtocol {
        let encoder: DefaultValues
        let codingPath: [any CodingKey] = []

        func encode(_ value: some Encodable, forKey key: Key) { self.encoder.values?[key.stringValue] = value }
        func encodeNil(forKey key: Key) {}
        func nestedContainer<Inner>(keyedBy type: Inner.Type, forKey key: Key) -> KeyedEncodingContainer<Inner> {
            self.superEncoder().container(keyedBy: type)
        }
        func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
            self.superEncoder().unkeyedContainer()
        }
        func superEncoder(forKey key: Key) -> any Encoder { self.superEncoder() }
        func superEncoder() -> any Encoder {
            self.encoder.isPlain = false
            return DefaultValues()
        }
    }

    private struct Ignored: UnkeyedEncodingContainer, SingleValueEncodingContainer {
        let codingPath: [any CodingKey] = []
        let count = 0

        func encode(_ value: some Encodable) {}
        func encodeNil() {}
        func nestedContainer<Key>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
            DefaultValues().container(keyedBy: type)
        }
        func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer { self }
        func superEncoder() -> any Encoder { DefaultValues() }
    }
}
