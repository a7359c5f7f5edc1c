import DependencyEngine
import FoundationEssentials
import HoldfastWire

// The types for those keys of a program's declaration that accept more than one form of value.

/// A line for the shell, or a program with its arguments.
enum CommandSetting: Codable, Equatable, Sendable {
    case line(String)
    case words([String])

    init(from decoder: any Decoder) throws {
        if let line = try? String(from: decoder) {
            self = .line(line)
        } else if let words = try? [String](from: decoder) {
            self = .words(words)
        } else {
            throw SettingProblem("must be a line for the shell, or a list of strings")
        }
    }

    func encode(to encoder: any Encoder) throws {
        switch self {
        case .line(let line): try line.encode(to: encoder)
        case .words(let words): try words.encode(to: encoder)
        }
    }

    /// The text, if it is the URL of a `NetworkProbe`.
    var url: String? { if case .line(let line) = self, NetworkProbe.isURL(line) { line } else { nil } }

    var isEmpty: Bool {
        switch self {
        case .line(let line): line.allSatisfy(\.isWhitespace)
        case .words(let words): words.isEmpty
        }
    }
}

/// The priority with which a program competes for its lease: one number, or a number for each host name. The second
/// form lets all hosts use the same file.
enum PrioritySetting: Codable, Equatable, Sendable {
    case number(Int)
    case byHost([String: Int])

    init(from decoder: any Decoder) throws {
        if let number = try? Int(from: decoder) {
            self = .number(number)
        } else if let hosts = try? [String: Int](from: decoder), hosts.values.allSatisfy({ $0 >= 0 }) {
            self = .byHost(hosts)
        } else {
            throw SettingProblem("must be a number from 0 to 100, or such numbers by host name, as in {web1: 10}")
        }
    }

    func encode(to encoder: any Encoder) throws {
        switch self {
        case .number(let number): try number.encode(to: encoder)
        case .byHost(let hosts): try hosts.encode(to: encoder)
        }
    }

    var highest: Int {
        switch self {
        case .number(let number): number
        case .byHost(let hosts): hosts.values.max() ?? 0
        }
    }

    var onThisHost: Int { self.onHost(ProcessInfo.processInfo.hostName) ?? 0 }

    var problemOnThisHost: String? {
        let host = ProcessInfo.processInfo.hostName
        guard self.onHost(host) == nil else { return nil }
        return "has names that may or may not mean this host, so it gets 0: add an entry for \(host)"
    }

    /// Returns the priority of a host, or nil if it is unclear. Case does not matter, and either the file or the host
    /// can leave out the domain.
    func onHost(_ host: String) -> Int? {
        guard case .byHost(let hosts) = self else { return self.highest }
        func short(_ name: String) -> String { name.prefix { $0 != "." }.lowercased() }
        let similar = hosts.filter { short($0.key) == short(host) }
        guard !similar.isEmpty else { return 0 }
        let matches = [
            similar.filter { $0.key == host }, similar.filter { $0.key.lowercased() == host.lowercased() },
            similar.filter { !$0.key.contains(".") || !host.contains(".") },
        ]
        let priorities = Set(matches.first { !$0.isEmpty }?.map(\.value) ?? [])
        return priorities.count == 1 ? priorities.first : nil
    }
}

/// A text in which `$HOSTNAME` stands for the name of the host, so that all hosts can use the same file.
struct HostText: Codable, Equatable, Sendable {
    private static var variable: Regex<Substring> { /\$HOSTNAME(?![A-Za-z0-9_])|\$\{HOSTNAME\}/ }

    private let text: String

    init(from decoder: any Decoder) throws {
        self.text = try String(from: decoder)
        guard !self.text.replacing(Self.variable, with: "").contains("$") else {
            throw SettingProblem("may contain only the variable $HOSTNAME: remove every other $")
        }
    }

    func encode(to encoder: any Encoder) throws { try self.text.encode(to: encoder) }

    var onThisHost: String { self.text.replacing(Self.variable, with: ProcessInfo.processInfo.hostName) }
}

/// One path, or a list of paths. Unlike in a list of names, a comma separates nothing.
struct PathList: Codable, Equatable, Sendable {
    var paths: [String] = []

    init() {}

    init(from decoder: any Decoder) throws {
        guard let paths = (try? [String(from: decoder)]) ?? (try? [String](from: decoder)), paths.count <= 32 else {
            throw SettingProblem("must be a path, or a list of up to 32 paths")
        }
        self.paths = paths
    }

    func encode(to encoder: any Encoder) throws { try self.paths.encode(to: encoder) }

    var isEmpty: Bool { self.paths.isEmpty }
}
