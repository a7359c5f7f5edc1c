import HoldfastWire

/// A value in a YAML document. Every scalar is a text or null. The type of a setting decides what a text means, so `no`
/// and `010` stay as they are.
enum YAMLValue {
    /// Nothing, or `null` or `~` without quotes.
    case null
    /// - Parameter isPlain: whether the text has no quotes.
    case text(String, isPlain: Bool)
    case list([YAMLValue])
    case mapping([(key: String, value: YAMLValue)])

    var isNull: Bool { if case .null = self { true } else { false } }
    var plainText: String? { if case .text(let text, isPlain: true) = self { text } else { nil } }
    var elements: [YAMLValue]? { if case .list(let elements) = self { elements } else { nil } }
    var members: [(key: String, value: YAMLValue)]? { if case .mapping(let members) = self { members } else { nil } }

    subscript(key: String) -> YAMLValue? { self.members?.first { $0.key == key }?.value }

    /// How many lists and mappings are nested in each other.
    var depth: Int { (self.elements ?? self.members?.map(\.value))?.map { 1 + $0.depth }.max() ?? 0 }

    /// The value for a decoder, without the members and elements that are null. Nil if it is null itself.
    var json: JSONValue? {
        switch self {
        case .null: nil
        case .text(let text, _): .string(text)
        case .list(let elements): .array(elements.compactMap(\.json))
        case .mapping(let members):
            .object(
                JSONObject(
                    uniqueMembers: members.compactMap { key, value in value.json.map { .init(key: key, value: $0) } }
                )
            )
        }
    }
}
