import DependencyEngine
import EnginePlugins
import HoldfastJSON

/// The declaration of a program, and where it is written.
struct ProgramEntry: Sendable {
    var declaration = ProgramPlugin()
    let name: String
    let path: String
    /// The lines of all keys in a YAML file.
    var lines: [SettingKey: Int] = [:]

    /// The file, with the line of this key or else of the nearest one above it.
    func site(of key: SettingKey = []) -> String {
        let line = (0...key.count).reversed().lazy.compactMap { self.lines[[self.name] + key.prefix($0)] }.first
        return self.path + (line.map { ":\($0)" } ?? "")
    }

    func error(_ key: ProgramPlugin.CodingKeys, _ problem: String) -> ConfigurationError {
        ConfigurationError("\(self.site(of: [key.rawValue])): \(self.name): \"\(key.rawValue)\" \(problem)")
    }
}

/// Reads the files that declare programs. It checks only their content, and nothing else on the machine.
enum ProgramFiles {
    static let stackName = "holdfast.yaml"
    static let jsonSuffix = ".program.json"
    static let suffixes = [Self.jsonSuffix, Self.stackName]
    private static let mostPrograms = 256

    static func largestSize(of name: String) -> Int { name.hasSuffix(".json") ? 32 << 10 : 256 << 10 }

    /// The name of the program in a file `NAME.program.json`.
    static func worker(ofFile name: String) -> String? {
        name.hasSuffix(Self.jsonSuffix) ? String(name.dropLast(Self.jsonSuffix.count)) : nil
    }

    /// Returns one value of a JSON file, even if others are invalid.
    static func value(of key: ProgramPlugin.CodingKeys, in file: PluginFile) -> JSONValue? {
        (try? JSONValue.parse(file.bytes))?[key.rawValue]
    }

    /// - Parameter directory: the base of relative paths. It keeps its links, so that each start follows them.
    static func read(_ bytes: [UInt8], path: String, directory: String) throws -> [ProgramEntry] {
        if let name = Self.worker(ofFile: String(path.split(separator: "/").last ?? "")) {
            return [
                try Self.decode(ProgramEntry(name: name, path: path), in: directory) {
                    try SettingsSources(file: bytes)
                }
            ]
        }
        let document: YAMLDocument
        do { document = try YAMLDocument(bytes) } catch {
            throw ConfigurationError("\(path):\(error.line): \(error.text)")
        }
        guard let members = document.root.isNull ? JSONObject() : document.root.object else {
            throw ConfigurationError(
                "\(path):1: write the name of each program with a colon and a space, as in 'web: ./server'"
            )
        }
        // Keys that begin with x- are for anchors, as in Compose files.
        let programs = members.filter { !$0.key.hasPrefix("x-") }
        guard programs.count <= Self.mostPrograms else {
            throw ConfigurationError("\(path): it has more than \(Self.mostPrograms) programs: remove some")
        }
        return try programs.map { member in
            try Self.decode(ProgramEntry(name: member.key, path: path, lines: document.lines), in: directory) {
                var short = JSONObject()
                short["command"] = member.value
                return SettingsSources(untyped: member.value.object ?? short)
            }
        }
    }

    /// Warnings about valid declarations that other supervisors would treat differently.
    static func likelyMistakes(in programs: [ProgramEntry]) -> [String] {
        programs.flatMap { entry in
            var mistakes = entry.declaration.environment.filter { $1.contains("$\($0)") || $1.contains("${") }.keys
                .sorted().map {
                    entry.error(
                        .environment,
                        "does not expand the variable in \($0): set it in the line of \"command\""
                    )
                }
            if entry.name == "release", !entry.declaration.job {
                mistakes.append(
                    entry.error(.job, "is not set, so the command repeats: write 'release: {command: ..., job: true}'")
                )
            }
            return mistakes.map(\.description)
        }
    }

    private static func decode(_ entry: ProgramEntry, in directory: String, sources: () throws -> SettingsSources)
        throws -> ProgramEntry
    {
        var entry = entry
        do { entry.declaration = try SettingsDecoder(sources()).decode(ProgramPlugin.self) } catch {
            throw ConfigurationError("\(entry.site(of: (error as? SettingsError)?.key ?? [])): \(entry.name): \(error)")
        }
        if !entry.declaration.directory.hasPrefix("/") {
            entry.declaration.directory = "\(directory)/\(entry.declaration.directory)"
        }
        return entry
    }
}
