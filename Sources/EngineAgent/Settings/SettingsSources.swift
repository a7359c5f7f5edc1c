import DependencyEngine
import FoundationEssentials
import Glibc
import HoldfastWire

/// The environment with which the process started, including the secrets that an agent removes later.
package let initialEnvironment = ProcessInfo.processInfo.environment

/// The parts of a key such as `http.port`.
package typealias SettingKey = [String]

extension SettingKey {
    package var dotted: String { self.joined(separator: ".") }

    /// The key in the style of swift-configuration: `http.serverTimeout` becomes `HTTP_SERVER_TIMEOUT`.
    var variableName: String {
        zip("." + self.dotted, self.dotted).map { previous, character -> String in
            guard character.isLetter || character.isNumber else { return "_" }
            return (previous.isLowercase && character.isUppercase ? "_" : "") + character.uppercased()
        }.joined()
    }
}

/// Where the value of a setting comes from.
enum SettingOrigin: Hashable, CustomStringConvertible {
    case standard, file
    case variable(String)
    case credential(URL)

    var description: String {
        switch self {
        case .standard: "default"
        case .file: "file"
        case .variable(let name): "variable \(name)"
        case .credential(let file): "credential \(file.lastPathComponent)"
        }
    }
}

/// The settings that an operator has provided. Environment variables override systemd credentials, and both override
/// the settings file.
struct SettingsSources: Sendable {
    private static let credentialsVariable = "CREDENTIALS_DIRECTORY"
    private static let largestFile = 1 << 20

    private(set) var path: String?
    private(set) var file = JSONObject()
    private(set) var prefix = ""
    /// The variables and the credentials, by the `variableName` of their keys.
    private(set) var variables: [String: String] = [:]
    private var credentials: [String: URL] = [:]

    /// Whether all scalars of the file are texts, as in YAML. The type of each setting then decides what its text
    /// means.
    private(set) var isUntyped = false

    init(untyped object: JSONObject) { (self.file, self.isUntyped) = (object, true) }

    init(file bytes: [UInt8]) throws(ConfigurationError) {
        do { self.file = try JSONFile(bytes).object } catch { throw ConfigurationError(error.description) }
    }

    init(agent: String, path: String?, environment: [String: String]) throws {
        try self.init(file: path.map(Self.read) ?? Array("{}".utf8))
        self.path = path
        // An agent called `holdfast` gets a longer prefix, because the command `holdfast` already uses variables such
        // as HOLDFAST_TOKEN.
        self.prefix = [agent].variableName == "HOLDFAST" ? "HOLDFAST_AGENT_" : [agent].variableName + "_"
        for (name, value) in environment where name.hasPrefix(self.prefix) {
            self.variables[String(name.dropFirst(self.prefix.count))] = value
        }
        // Ignore variables such as PREFIX_SERVICE_HOST and PREFIX_PORT_80_TCP. They are not settings: Kubernetes sets
        // them if one of its services has the same name as the agent.
        if self.variables["SERVICE_HOST"] != nil, environment["KUBERNETES_SERVICE_HOST"] != nil {
            self.variables = self.variables.filter {
                "\($0)=\($1)".prefixMatch(of: /SERVICE_(HOST|PORT)|PORT_\d|PORT=\w+:/) == nil
            }
        }
        guard let directory = environment[Self.credentialsVariable] else { return }
        for name in (try? FileManager.default.contentsOfDirectory(atPath: directory).sorted()) ?? [] {
            self.credentials[[name].variableName] = URL(filePath: "\(directory)/\(name)")
        }
    }

    func override(of key: SettingKey) throws -> (text: String, source: SettingOrigin)? {
        guard !self.variables.isEmpty || !self.credentials.isEmpty else { return nil }
        let name = key.variableName
        if let text = self.variables[name] { return (text, .variable(self.prefix + name)) }
        guard let file = self.credentials[name] else { return nil }
        do {
            guard let text = String(validating: try Self.read(file.path).trimmingPrefix("\u{FEFF}".utf8), as: UTF8.self)
            else {
                throw ConfigurationError("it must be UTF-8 text")
            }
            return (text.last?.isNewline == true ? String(text.dropLast()) : text, .credential(file))
        } catch { throw SettingsError(description: "cannot read the credential \(file.path): \(error)") }
    }

    func variables(revealing key: SettingKey) -> [String] {
        let name = key.variableName
        return (self.variables[name] == nil ? [] : [self.prefix + name])
            + (self.credentials[name] == nil ? [] : [Self.credentialsVariable])
    }

    /// The variables through which a child process could find a setting of any plugin.
    var pluginVariables: [String] {
        func isOfPlugin(_ name: String) -> Bool { name == "PLUGINS" || name.hasPrefix("PLUGINS_") }
        return self.variables.keys.filter(isOfPlugin).map { self.prefix + $0 }
            + (self.credentials.keys.contains(where: isOfPlugin) ? [Self.credentialsVariable] : [])
    }

    /// Whether an environment variable or a credential sets a key inside the section `key`. For example, CACHE_SIZE
    /// sets `size` inside the section `cache`. But if `siblings`, the keys next to the section, contain `cacheSize`,
    /// the variable belongs to that key instead.
    func hasOverride(inside key: SettingKey, siblings: some Sequence<String>) -> Bool {
        let prefix = key.variableName + "_"
        let others = siblings.map { (key.dropLast() + [$0]).variableName }.filter { $0.hasPrefix(prefix) }
        return (Array(self.variables.keys) + self.credentials.keys).contains {
            $0.hasPrefix(prefix) && !others.contains(where: $0.hasPrefix)
        }
    }

    private static func read(_ path: String) throws -> [UInt8] {
        var failure: ConfigurationError {
            ConfigurationError(
                "\(String(cString: strerror(errno))): check the path, and the permissions of the file and its directories"
            )
        }
        guard let file = fopen(path, "re") else { throw failure }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: Self.largestFile + 1)
        let count = fread(&bytes, 1, bytes.count, file)
        guard ferror(file) == 0 else { throw failure }
        guard count <= Self.largestFile else {
            throw ConfigurationError("it must have at most \(Self.largestFile) bytes")
        }
        return Array(bytes[..<count])
    }
}
