import DependencyEngine
import FoundationEssentials
import HoldfastCommandLine
package import HoldfastWire

/// An error whose message already names the key of the invalid setting.
package struct SettingsError: Error, CustomStringConvertible {
    package let key: SettingKey
    package let description: String

    package init(key: SettingKey = [], description: String) { (self.key, self.description) = (key, description) }
}

/// Decodes an object whose scalars are all texts, as in YAML. The type of each setting decides what its text means.
package func decodeUntyped<Value: Decodable>(_ type: Value.Type, from object: JSONObject) throws -> Value {
    try SettingsDecoder(SettingsSources(untyped: object)).decode(type)
}

/// What a `SettingsDecoder` has found for one key.
///
/// `value` is a part of the settings, which are `Sendable`, and never changes after they are decoded.
struct DecodedSetting: @unchecked Sendable {
    var value: Any?
    var source = SettingOrigin.standard
    /// The keys or list indices that this setting's `init(from:)` has read.
    var parts: Set<String> = []
    /// The keys inside this setting that the operator has set.
    var givenParts: [String] = []
}

/// Decodes one setting from its environment variable, its systemd credential, the settings file or its default, and
/// records the result.
struct SettingsDecoder: Decoder, SingleValueDecodingContainer {
    final class Results {
        var settings: [SettingKey: DecodedSetting] = [:]
    }

    private enum NoKeys: CodingKey {}

    let sources: SettingsSources
    /// Settings that an earlier decoder has decoded. For these keys, this decoder uses the earlier values and ignores
    /// `sources`.
    var kept: [SettingKey: DecodedSetting] = [:]
    let results = Results()
    private(set) var key: SettingKey = []
    private(set) var source = SettingOrigin.file
    private(set) var defaultValue: Any?
    private(set) var given: JSONValue?
    /// The text of an environment variable or a systemd credential. The type of the setting decides how it is parsed.
    private var text: String?

    init(_ sources: SettingsSources) { (self.sources, self.given) = (sources, .object(sources.file)) }

    var codingPath: [any CodingKey] { self.key.map(\.codingKey) }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    /// Returns the decoder for a member or an element.
    func part(_ name: String, given: JSONValue?, default value: Any? = nil) throws -> SettingsDecoder {
        var part = self
        (part.key, part.given, part.defaultValue, part.text) = (self.key + [name], given, value, nil)
        if given == nil { part.source = .standard }
        if self.sources.isUntyped, let text = given?.string {
            part.text = text
            if let number = try? JSONValue.parse(text), number.double != nil { part.given = number }
        }
        if let (text, source) = try self.sources.override(of: part.key) {
            (part.given, part.text, part.source) = ((try? JSONValue.parse(text)) ?? .string(text), text, source)
        }
        self.results.settings[self.key, default: .init()].parts.insert(name)
        self.results.settings[part.key, default: .init()].source = part.source
        return part
    }

    func decodeNil() -> Bool {
        if let kept = self.kept[self.key] { return kept.value == nil }
        return self.given?.isNull ?? (self.defaultValue == nil)
    }

    func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        if let kept = self.kept[self.key]?.value, let value = kept as? Value { return value }
        var decoder = self
        decoder.defaultValue = self.defaultValue ?? (type as? any AgentSettings.Type)?.init()
        do {
            // `checkKeys` knows only the keys that a container has recorded. The synthesized `init(from:)` of a type
            // without properties requests no container, so request one here.
            if type is any AgentSettings.Type, MemoryLayout<Value>.size == 0 {
                _ = try decoder.container(keyedBy: NoKeys.self)
            }
            let value = try decoder.make(type)
            try self.checkKeys()
            try (value as? any AgentSettings)?.validate()
            self.results.settings[self.key, default: .init()].value = value
            return value
        } catch { throw self.explain(error, for: type) }
    }

    /// Decodes the settings of a plugin. Returns false if the operator has turned it off.
    ///
    /// - Parameter file: the settings from the file, which stay if a variable only turns the plugin on.
    func decode<Plugin: EnginePlugin>(plugin: Plugin.Type, file: JSONObject?) throws -> Bool {
        if let given = self.given, given.object == nil {
            guard let isOn = try? self.simpleValue(Bool.self) as? Bool else {
                throw self.explain(
                    SettingProblem("must be an object with the plugin's settings, or false"),
                    for: Bool.self
                )
            }
            guard isOn else { return try self.decode(Bool.self) }
        }
        var decoder: SettingsDecoder = self
        (decoder.given, decoder.text) = (.object(self.given?.object ?? file ?? [:]), nil)
        _ = try decoder.decode(Plugin.Settings.self)
        return true
    }

    private func make<Value: Decodable>(_ type: Value.Type) throws -> Value {
        if self.given != nil { return try self.simpleValue(type).flatMap { $0 as? Value } ?? Value(from: self) }
        guard let any = self.defaultValue, let value = any as? Value, value as? Secret != .required else {
            let name = self.key.variableName
            throw SettingProblem(
                "is missing: add it, or set the variable \(self.sources.prefix)\(name) or the credential \(name.lowercased().replacing("_", with: "-"))"
            )
        }
        // Decode a default list or section member by member, because environment variables can override single members
        // even if the file does not mention them.
        if value is [Any] { return try Value(from: self) }
        return value is URL || value is Decimal || DefaultValues.of(value) == nil ? value : try Value(from: self)
    }

    /// Decodes a value of a basic type. Returns nil for all other types, which the caller decodes with their own
    /// `init(from:)`.
    private func simpleValue<Value: Decodable>(_ type: Value.Type) throws -> Any? {
        func require(_ value: (some Any)?, _ expected: String) throws -> Any {
            guard let value else { throw SettingProblem("must be \(expected)") }
            return value
        }
        func integer<Number: FixedWidthInteger>(_: Number.Type) throws -> Any {
            let number =
                self.given?.int.map { Number(exactly: $0) } ?? self.given?.double.flatMap { Number(exactly: $0) }
            return try require(
                number,
                "a whole number" + (Number.self == Int.self ? "" : " from \(Number.min) to \(Number.max)")
            )
        }
        let string = self.text ?? self.given?.string
        switch type {
        case is String.Type: return try require(string, "a string in quotes")
        case is Bool.Type:
            let words = ["true": true, "yes": true, "1": true, "false": false, "no": false, "0": false]
            return try require(self.given?.bool ?? words[self.text?.lowercased() ?? ""], "true or false")
        case let number as any FixedWidthInteger.Type: return try integer(number)
        case is Double.Type, is Float.Type, is Decimal.Type:
            return try require(try? self.given?.decoded(as: type), "a number")
        case is Duration.Type:
            return try require(
                string.flatMap(DurationArgument.init(argument:))?.duration,
                #"a duration such as "30s", "500ms" or "1h30m""#
            )
        case is URL.Type: return try require(string.flatMap { URL(string: $0) }, "a URL")
        case is Data.Type: return try require(string.flatMap { Data(base64Encoded: $0) }, "a string in Base64")
        default: return nil
        }
    }

    /// Throws if the operator has set a key that the settings type has not read, and which is therefore unknown.
    private func checkKeys() throws {
        guard let setting = self.results.settings[self.key] else { return }
        if let unknown = setting.givenParts.first(where: { !setting.parts.contains($0) }) {
            let names = setting.parts.sorted().map { (self.key + [$0]).dotted }.joined(separator: ", ")
            let similar = EngineMachine.mostSimilar(to: unknown, in: setting.parts.sorted()).map {
                (self.key + [$0]).dotted
            }
            let choice: String = names.isEmpty ? "" : ", or use a name such as \(similar ?? names)"
            throw SettingsError(
                key: self.key + [unknown],
                description: "unknown setting \"\((self.key + [unknown]).dotted)\": remove it\(choice)"
            )
        }
        // Also check the keys inside each part that was read through a nested container, such as an enum's associated
        // values.
        for name in setting.parts where self.results.settings[self.key + [name]]?.value == nil {
            var part = self
            part.key.append(name)
            try part.checkKeys()
        }
    }

    private func explain(_ error: any Error, for type: Any.Type) -> any Error {
        func choices<Choice: CaseIterable>(_: Choice.Type) -> String {
            Choice.allCases.map { "\(($0 as? any RawRepresentable)?.rawValue ?? $0)" }.joined(separator: ", ")
        }
        guard !(error is SettingsError), !self.key.isEmpty else { return error }
        var problem = (error as? SettingProblem)?.text ?? "is not valid: \(error)"
        switch error as? DecodingError {
        case .dataCorrupted(let context), .typeMismatch(_, let context):
            problem = "is not valid (\(context.debugDescription)): use another value"
            if let type = type as? any CaseIterable.Type { problem = "must be one of \(choices(type))" }
        default: break
        }
        let origin = [.file, .standard].contains(self.source) ? "" : " (from the \(self.source))"
        return SettingsError(key: self.key, description: "\"\(self.key.dotted)\"\(origin) \(problem)")
    }
}

// MARK: Containers

extension SettingsDecoder {
    func singleValueContainer() -> any SingleValueDecodingContainer { self }

    func container<Key>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        guard let object = (self.given ?? [:]).object else { throw SettingProblem("must be an object") }
        let defaults = self.defaultValue.flatMap(DefaultValues.of) ?? [:]
        var given = Dictionary(uniqueKeysWithValues: object.map { ($0.key, $0.value) })
        // At the top of the file, "http.port" is short for the key "port" in "http".
        for member in object where self.key.isEmpty && Key(stringValue: member.key) == nil {
            let names = member.key.split(separator: ".", maxSplits: 1).map(String.init)
            guard names.count == 2, defaults[names[0]] != nil, var section = (given[names[0]] ?? [:]).object else {
                continue
            }
            section[names[1]] = section[names[1]] ?? member.value
            (given[names[0]], given[member.key]) = (.object(section), nil)
        }
        self.results.settings[self.key, default: .init()].givenParts = given.filter {
            !$1.isNull || self.sources.isUntyped
        }.keys.sorted()
        return KeyedDecodingContainer(Members(decoder: self, given: given, defaults: defaults))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        if self.given == nil, let defaults = self.defaultValue as? [Any] {
            return Elements(try defaults.enumerated().map { try self.part("\($0)", given: nil, default: $1) })
        }
        if let array = self.given?.array {
            return Elements(try array.enumerated().map { try self.part("\($0)", given: $1) })
        }
        guard let text = self.text, !text.hasPrefix("[") else { throw SettingProblem("must be a list") }
        return Elements(
            try text.split(separator: /\s*,\s*/).map(String.init).enumerated().map { index, text in
                var part = try self.part("\(index)", given: (try? JSONValue.parse(text)) ?? .string(text))
                part.text = part.text ?? text
                return part
            }
        )
    }

    private struct Members<Key: CodingKey>: KeyedDecodingContainerProtocol {
        let decoder: SettingsDecoder
        let given: [String: JSONValue]
        let defaults: [String: Any]

        var codingPath: [any CodingKey] { self.decoder.codingPath }
        /// The keys of a dictionary. If the operator has set the dictionary, it replaces the default dictionary
        /// completely.
        var allKeys: [Key] {
            (self.decoder.given == nil ? self.defaults.keys.sorted() : self.given.keys.sorted()).compactMap(Key.init)
        }

        private func part(_ key: Key) throws -> SettingsDecoder {
            try self.decoder.part(
                key.stringValue,
                given: self.given[key.stringValue],
                default: self.defaults[key.stringValue]
            )
        }

        func decodeIfPresent<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value? {
            let part = try self.part(key)
            // Create an optional section even if the file omits it, as long as an environment variable sets one of its
            // keys.
            let isCreated =
                type is any AgentSettings.Type && part.kept[part.key] == nil && part.given == nil
                && part.sources.hasOverride(inside: part.key, siblings: self.defaults.keys)
            return part.decodeNil() && !isCreated ? nil : try part.decode(type)
        }

        func contains(_ key: Key) -> Bool { (try? self.decodeNil(forKey: key)) != true }
        func decodeNil(forKey key: Key) throws -> Bool { try self.part(key).decodeNil() }
        func decode<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value {
            try self.part(key).decode(type)
        }
        func nestedContainer<Inner>(keyedBy type: Inner.Type, forKey key: Key) throws -> KeyedDecodingContainer<Inner> {
            try self.part(key).container(keyedBy: type)
        }
        func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
            try self.part(key).unkeyedContainer()
        }
        func superDecoder() -> any Decoder { self.decoder }
        func superDecoder(forKey key: Key) throws -> any Decoder { try self.part(key) }
    }

    private struct Elements: UnkeyedDecodingContainer {
        private var rest: ArraySlice<SettingsDecoder>

        init(_ parts: [SettingsDecoder]) { self.rest = parts[...] }

        var codingPath: [any CodingKey] { self.rest.first?.codingPath.dropLast() ?? [] }
        var count: Int? { self.rest.endIndex }
        var currentIndex: Int { self.rest.startIndex }
        var isAtEnd: Bool { self.rest.isEmpty }

        private mutating func next() throws -> SettingsDecoder {
            guard let part = self.rest.popFirst() else { throw SettingProblem("must have more elements") }
            return part
        }

        mutating func decodeNil() -> Bool { self.rest.first?.decodeNil() == true && self.rest.popFirst() != nil }
        mutating func decode<Value: Decodable>(_ type: Value.Type) throws -> Value { try self.next().decode(type) }
        mutating func nestedContainer<Key>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
            try self.next().container(keyedBy: type)
        }
        mutating func nestedUnkeyedContainer() throws -> any UnkeyedDecodingContainer {
            try self.next().unkeyedContainer()
        }
        mutating func superDecoder() throws -> any Decoder { try self.next() }
    }
}
