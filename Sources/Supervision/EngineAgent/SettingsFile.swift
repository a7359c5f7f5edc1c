import FoundationEssentials
import Glibc
import JSON
import Logging

/// The settings of an `Agent`, which it reads from a JSON file of at most 1 MiB. Give each property a default value.
public protocol AgentSettings: Codable, Equatable, Sendable {
    /// Creates the defaults, which apply to the keys that the file leaves out.
    init()

    /// Throws an error if a value is not allowed, usually a `ConfigurationError` that names the key and the allowed values.
    func validate() throws
}

extension AgentSettings {
    /// Allows all values.
    public func validate() throws {}
}

/// The settings of an agent that declares none.
public struct NoSettings: AgentSettings {
    /// Creates the empty settings.
    public init() {}
}

/// The content of an agent's file of settings.
struct SettingsFile<Settings: AgentSettings> {
    var settings: Settings
    var logLevel = Logger.Level.info

    /// Reads and checks a file. Without a path, uses the defaults.
    init(path: String?) throws(ConfigurationError) {
        do { try self.init(path.map(Self.read) ?? [:]) } catch {
            throw ConfigurationError(
                "\(path ?? "the default settings"): \(error)"
            )
        }
    }

    private static func read(_ path: String) throws -> JSONValue {
        guard let file = fopen(path, "re") else {
            throw ConfigurationError(
                "\(String(cString: strerror(errno))): check the path, and the permissions of the file and its directories"
            )
        }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: 1 << 20 + 1)
        let count = fread(&bytes, 1, bytes.count, file)
        return try JSONValue.parse(Array(bytes[..<count]), limits: JSONLimits(maximumBytes: 1 << 20))
    }

    private init(_ file: JSONValue) throws {
        if let name = file["log-level"] {
            guard let level = name.string.flatMap(Logger.Level.init(rawValue:)) else {
                throw ConfigurationError(
                    "\"log-level\" must be one of \(Logger.Level.allCases.map(\.rawValue).joined(separator: ", "))"
                )
            }
            self.logLevel = level

        }
        self.settings = try Settings(file, otherKeys: ["log-level"])
    }
}

extension AgentSettings {
    /// Decodes and checks the settings. The message of an error names the key and the remedy.
    init(_ file: JSONValue, otherKeys: [String] = []) throws {
        guard file.object != nil else { throw ConfigurationError("the content must be a JSON object") }
        do { self = try Self.decode(Self.json(Self()).merging(file, encodedFrom: Self())) } catch let error
            as DecodingError
        { throw ConfigurationError(error.remedy) }
        // A decoder ignores unknown keys. They are the ones that are missing when the result is encoded again.
        var known = try Self.json(self).object ?? JSONObject()
        for key in otherKeys { known[key] = .bool(true) }
        try file.checkKeys(in: .object(known), prefix: "")
        try self.validate()
    }

    private static func decode(_ value: JSONValue) throws -> Self {
        do { return try value.decoded() } catch DecodingError.dataCorrupted(let context)
            where context.codingPath.isEmpty
        {
            // The decoder names no key if a number does not fit its type. So try each number while all others are 1.
            var keys: [String] = []
            _ = value.replacingNumbers {
                keys.append($0); return false
            }
            let key = keys.prefix(1_000).last { key in
                do {
                    _ = try value.replacingNumbers { $0 != key }.decoded(as: Self.self)
                } catch DecodingError.dataCorrupted(
                    let context
                ) { return context.codingPath.isEmpty } catch {}
                return false
            }
            guard let key else { throw ConfigurationError(context.debugDescription) }
            throw ConfigurationError("\"\(key)\" is out of range or not a whole number: use another value")
        }
    }

    private static func json(_ settings: Self) throws -> JSONValue {
        try JSONValue.parse(Array(JSONEncoder().encode(settings)), limits: JSONLimits(maximumBytes: .max))
    }
}

extension JSONValue {
    /// Replaces these defaults with the given values. Structures are merged key by key. Dictionaries and enumerations are replaced as a whole.
    fileprivate func merging(_ given: JSONValue, encodedFrom value: Any) -> JSONValue {
        var mirror = Mirror(reflecting: value)
        if mirror.displayStyle == .optional, let wrapped = mirror.children.first {
            mirror = Mirror(reflecting: wrapped.value)
        }
        guard var merged = self.object, let members = given.object, ![.dictionary, .enum].contains(mirror.displayStyle)
        else { return given }
        for member in members {
            let name = member.key.lowercased().filter { !"-_".contains($0) }
            let property: Any = mirror.children.first { $0.label?.lowercased() == name }?.value ?? ()
            merged[member.key] = merged[member.key]?.merging(member.value, encodedFrom: property) ?? member.value
        }
        return .object(merged)
    }

    /// Replaces a number with 1 if `shouldReplace` returns true for its key.
    fileprivate func replacingNumbers(at path: [String] = [], where shouldReplace: (String) -> Bool) -> JSONValue {
        switch self {
        case .int, .double: return shouldReplace(path.joined(separator: ".")) ? 1 : self
        case .array(let elements):
            return .array(elements.enumerated().map { $1.replacingNumbers(at: path + ["\($0)"], where: shouldReplace) })
        case .object(let members):
            var object = JSONObject()
            for member in members {
                object.append(member.key, member.value.replacingNumbers(at: path + [member.key], where: shouldReplace))
            }
            return .object(object)
        default: return self
        }
    }

    /// Throws if this value has a key that `known` lacks.
    fileprivate func checkKeys(in known: JSONValue, prefix: String) throws(ConfigurationError) {
        for (index, (element, known)) in zip(self.array ?? [], known.array ?? []).enumerated() {
            try element.checkKeys(in: known, prefix: "\(prefix)\(index).")
        }
        guard let members = self.object, let known = known.object else { return }
        for member in members where !member.value.isNull {
            guard let value = known[member.key] else {
                let names = known.map { prefix + $0.key }
                throw ConfigurationError(
                    "unknown setting \"\(prefix)\(member.key)\": remove it, or use a name such as \(names.sorted().joined(separator: ", "))"
                )
            }
            try member.value.checkKeys(in: value, prefix: "\(prefix)\(member.key).")
        }
    }
}

extension DecodingError {
    /// Names the key, and says what it must be.
    fileprivate var remedy: String {
        func name(_ path: [any CodingKey]) -> String {
            "\"\(path.map { $0.intValue.map(String.init) ?? $0.stringValue }.joined(separator: "."))\""
        }
        switch self {
        case .keyNotFound(let key, let context): return "\(name(context.codingPath + [key])) is missing: add it"
        case .typeMismatch(let type, let context), .valueNotFound(let type, let context):
            let expected =
                switch type {
                case is any BinaryInteger.Type: "a whole number"
                case is any BinaryFloatingPoint.Type: "a number"
                case is Bool.Type: "true or false"
                case is String.Type: "a text in quotes"
                case is [Any].Type: "a list"
                default: "an object"
                }
            return "\(name(context.codingPath)) must be \(expected)"
        case .dataCorrupted(let context):
            return "\(name(context.codingPath)) is not valid (\(context.debugDescription)): use another value"
        @unknown default: return "\(self)"
        }
    }
}
