package import DependencyEngine
import HoldfastWire
import ProcessWorkers

/// The declaration of a program, and where it is written.
package struct ProgramEntry: Sendable {
    package var declaration = ProgramDeclaration()
    package let name: String
    package let path: String
    /// The line number of each key in the YAML file.
    var lines: [SettingKey: Int] = [:]
    /// Warnings about the way in which the program is written.
    var warnings: [String] = []
    /// The number of the copy that this value stands for. Nil for the program as a whole.
    var copy: Int?

    // `loadVariables` sets these values.
    /// Whether other users must be unable to change the files of variables, as for the declaration itself.
    var hasProtectedFiles = false
    /// The variables of each manifold of the program, by its name.
    var variables: [String: ProgramVariables] = [:]
    /// The program's own `PATH`.
    var searchPath: String?
    /// Says that a file of variables cannot be read yet.
    var unreadableFile: String?

    // `loadJob` sets these values.
    var scheduledJob: ScheduledJob?
    /// Returns the first program in `after` that is not ready.
    var missingInput: (@Sendable () async -> String?)?

    /// The local ports that the programs probed before the latest reload, and how long each program may take to stop.
    var formerPorts: [(worker: String, port: Int, time: Duration)] = []

    /// The name of the manifold, such as `web`, or `web/2` for a copy.
    var workerName: String { self.name + (self.copy.map { "/\($0)" } ?? "") }

    /// An entry for each manifold of the program.
    var workers: [ProgramEntry] {
        guard let count = self.declaration.copies else { return [self] }
        return (1...count).map { number in
            var entry = self
            entry.copy = number
            return entry
        }
    }

    /// Returns `FILE:LINE` for a key of this program. If the file lacks the key, uses the line of the nearest key that
    /// encloses it.
    package func site(of key: SettingKey = []) -> String {
        let line = (0...key.count).reversed().lazy.compactMap { self.lines[[self.name] + key.prefix($0)] }.first
        return self.path + (line.map { ":\($0)" } ?? "")
    }

    package func error(_ key: ProgramDeclaration.CodingKeys, _ problem: String) -> ConfigurationError {
        ConfigurationError("\(self.site(of: [key.rawValue])): \(self.name): \"\(key.rawValue)\" \(problem)")
    }
}

/// Reads the files that declare programs. It checks only their content, and nothing else on the machine.
package enum ProgramFiles {
    package static let stackName = "holdfast.yaml"
    static let largestSize = 256 << 10
    private static let mostPrograms = 256

    /// Warns about the files among `names` that seem to declare programs, but do not end with `stackName`.
    package static func warnings(aboutIgnored names: [String]) -> [String] {
        names.filter { $0.contains("holdfast") && !$0.hasSuffix(Self.stackName) }.map {
            "ignoring \($0): to run its programs, let its name end with \(Self.stackName)"
        }
    }

    /// Returns the names of a file's programs and whether each one is essential, even if other keys are invalid.
    package static func outline(_ bytes: [UInt8]) -> [(name: String, isEssential: Bool)] {
        guard let root = (try? YAMLDocument(bytes))?.root else { return [] }
        return (root.members ?? []).filter { !$0.key.hasPrefix("x-") }.map { name, keys in
            let value = keys["essential"]?.json ?? false
            return (name, (try? decodeUntyped([String: Bool].self, from: ["essential": value]))?["essential"] == true)
        }
    }

    /// Throws an error with one line for each program or key that is not valid.
    ///
    /// - Parameter directory: the base of relative paths. Its symbolic links are not resolved here, so that each start
    ///   of a program follows their current targets.
    package static func read(_ bytes: [UInt8], path: String, directory: String) throws -> [ProgramEntry] {
        let document: YAMLDocument
        do { document = try YAMLDocument(bytes) } catch {
            throw ConfigurationError("\(path):\(error.line): \(error.text)")
        }
        // Skip keys that begin with `x-`. As in Compose files, they only hold YAML anchors for reuse.
        let programs = (document.root.members ?? []).filter { !$0.key.hasPrefix("x-") }
        guard programs.count <= Self.mostPrograms else {
            throw ConfigurationError("\(path): it has more than \(Self.mostPrograms) programs: remove some")
        }
        var (entries, problems) = ([ProgramEntry](), [String]())
        for member in programs {
            let entry = ProgramEntry(name: member.key, path: path, lines: document.lines)
            do { entries.append(try Self.decode(entry, from: member.value, of: document, in: directory)) } catch {
                problems.append(error.description)
            }
        }
        guard problems.isEmpty else { throw ConfigurationError(problems.joined(separator: "\n")) }
        return entries
    }

    /// Warnings about valid declarations that other supervisors would treat differently.
    package static func likelyMistakes(in programs: [ProgramEntry]) -> [String] {
        programs.flatMap { entry in
            var mistakes = entry.declaration.environment.filter { $1.contains(/\$[A-Za-z_]/) }.keys.sorted().map {
                ConfigurationError(
                    "\(entry.site(of: ["environment", $0])): \(entry.name): \($0) does not expand $NAME without braces: if you mean a variable, write ${NAME}"
                )
            }
            if case .words(let words) = entry.declaration.command,
                words.contains(where: { $0.wholeMatch(of: /\$\{?[A-Z_][A-Z0-9_]*\}?/) != nil })
            {
                mistakes.append(entry.error(.command, "is a list, which expands no variables: write it as one line"))
            }
            if entry.declaration.lease?.contains("${") == true {
                mistakes.append(entry.error(.lease, "does not expand variables: write the name out"))
            }
            if entry.name == "release", !entry.declaration.job {
                mistakes.append(
                    entry.error(.job, "is not set, so the command repeats: write 'release: {command: ..., job: true}'")
                )
            }
            if let problem = entry.declaration.priority.problemOnThisHost {
                mistakes.append(entry.error(.priority, problem))
            }
            return entry.warnings + (mistakes + entry.cronMistakes).map(\.description)
        }
    }

    private static func decode(
        _ entry: ProgramEntry,
        from value: YAMLValue,
        of document: YAMLDocument,
        in directory: String
    )
        throws(ConfigurationError) -> ProgramEntry
    {
        var entry = entry
        func message(_ problem: String, at key: SettingKey) -> String {
            "\(entry.site(of: key)): \(entry.name): \(problem)"
        }
        if let problem = LikelyMistakes.problem(withEntry: entry.name, value) {
            throw ConfigurationError(message(problem, at: []))
        }
        let program = value.members == nil ? YAMLValue.mapping([("command", value)]) : value
        let errors = LikelyMistakes.errors(in: program).map { message($0.text, at: $0.key) }
        guard errors.isEmpty else { throw ConfigurationError(errors.joined(separator: "\n")) }
        // A key without a value has its default. An unknown key stays, so that the decoder reports it.
        let members = (program.members ?? []).filter {
            !$0.value.isNull || ProgramDeclaration.CodingKeys(rawValue: $0.key) == nil
        }
        let keys = JSONObject(uniqueMembers: members.map { .init(key: $0.key, value: $0.value.json ?? .null) })
        let warnings = LikelyMistakes.warnings(about: entry.name, value, in: document).map {
            message("\"\($0.key[0])\" \($0.text)", at: $0.key)
        }
        entry.warnings = warnings
        do {
            entry.declaration = try decodeUntyped(ProgramDeclaration.self, from: keys)
        } catch {
            throw ConfigurationError(message("\(error)", at: (error as? SettingsError)?.key ?? []))
        }
        if entry.declaration.schedule != nil { entry.declaration.job = true }
        if !entry.declaration.directory.hasPrefix("/") {
            entry.declaration.directory = "\(directory)/\(entry.declaration.directory)"
        }
        entry.declaration.envFiles.paths = entry.declaration.envFiles.paths.map {
            $0.hasPrefix("/") ? $0 : "\(directory)/\($0)"
        }
        return entry
    }
}
