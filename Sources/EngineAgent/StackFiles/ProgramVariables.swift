import DependencyEngine
import FoundationEssentials
import HoldfastExternalPrograms
import HoldfastProcesses
import HoldfastUtilities
import HoldfastWire
import ProcessWorkers

/// The variables with which the latest process of one program, or of one copy, has started. Thread-safe.
///
/// Two of these objects are equal only if they are identical, so a reload restarts a program by giving it a new one.
final class ProgramVariables: Equatable, Sendable {
    enum State: Equatable {
        /// The program has not started yet. A job may still create its files.
        case unread
        case unreadable
        case read([String: String])
    }

    let state: Locked<State>
    /// The declaration with which a standby waits for its lease. Nil once its process has started.
    let ofStandby: Locked<ProgramDeclaration?> = .init(nil)

    init(_ state: State = .unread) { self.state = Locked(state) }

    var values: [String: String]? { if case .read(let values) = self.state.withLock({ $0 }) { values } else { nil } }

    static func == (left: ProgramVariables, right: ProgramVariables) -> Bool { left === right }
}

extension [String: String] {
    /// The variables for checking a probe's URL before a start. The lease of a program that it needs can cover it too.
    fileprivate var withLeaseExamples: Self { self.merging(LeaseEnvironment.examples) { own, _ in own } }
}

/// A file of variables is missing, or cannot be read.
private struct UnreadableFile: Error, CustomStringConvertible {
    let description: String
}

// These methods block to read files. Their errors and warnings never show a value.
extension ProgramEntry {
    /// The limit for the names and values of a program together, which is about what Linux accepts for one of them.
    private static let largestVariables = 128 << 10

    /// Reads the variables for a new process, and records them.
    func variablesForStart() throws -> [String: String] {
        var state: ProgramVariables.State = .unreadable
        defer { self.variables[self.workerName]?.state.withLock { $0 = state } }
        let values: [String: String] = try self.readVariables().values
        state = .read(values)
        return values
    }

    /// Checks and records the variables of a program that begins to wait for its lease.
    func prepareStandby() throws {
        _ = try self.variablesForStart()
        self.variables[self.workerName]?.ofStandby.withLock { $0 = self.declaration }
    }

    /// Returns the variables for a new process. Throws if another server would answer its probe.
    ///
    /// - Parameter programs: all programs. If another one probes the same port, that port may be in use.
    func prepareStart(among programs: [ProgramEntry]) async throws -> [String: String] {
        self.variables[self.workerName]?.ofStandby.withLock { $0 = nil }
        let values: [String: String] = try self.variablesForStart()
        guard let probe = try self.networkProbe(with: values), let port = probe.localAddress?.port else {
            return values
        }
        // After a rename, the old program may still be stopping. It is killed only when its stop timeout has
        // passed, and closes its port some time after that.
        let timeToKill: Duration = .seconds(5)
        let former: [Duration] = self.formerPorts.filter { $0.port == port && $0.worker != self.workerName }.map(\.time)
        let end: Uptime = .sinceBoot() + (former.max().map { $0 + timeToKill } ?? .zero)
        while let problem = await probe.problemBeforeStart() {
            let others: [ProgramEntry] = programs.filter { $0.name != self.name }.flatMap(\.workers)
            if others.contains(where: { $0.probedPort == port }) { break }
            guard .sinceBoot() < end else { throw ConfigurationError(problem) }
            try await EngineClock.real.sleep(for: .milliseconds(20))
        }
        return values
    }

    /// The port of the probe, if that is a local URL.
    var probedPort: Int? {
        guard self.declaration.probe.url != nil else { return nil }
        let values: [String: String]? = self.variables[self.workerName]?.values ?? (try? self.readVariables().values)
        return (try? self.networkProbe(with: values ?? [:]))?.localAddress?.port
    }

    /// Checks the variables before a restart, and returns their warnings.
    func checkVariables() throws -> [String] {
        do { return try self.readVariables().warnings } catch is UnreadableFile
            where self.variables[self.workerName]?.values == nil
        { return [] }
    }

    /// Checks the variables at the agent's start or at a reload, and decides which copies must restart for them.
    ///
    /// - Parameters:
    ///   - previous: the variables of the programs that are installed, by the names of their manifolds.
    ///   - files: the files that this load has already read, by their paths.
    mutating func loadVariables(
        after previous: [String: ProgramVariables],
        areProtected: Bool = false,
        files: inout [String: EnvFile]
    ) throws {
        self.hasProtectedFiles = areProtected
        var addresses: Set<String> = []
        for worker in self.workers {
            let old = previous[worker.workerName] ?? ProgramVariables()
            var new = old.state.withLock { $0 } == .unreadable ? ProgramVariables() : old
            do {
                let (values, warnings) = try worker.readVariables(from: &files)
                if let (host, port) = try worker.networkProbe(with: values.withLeaseExamples)?.localAddress,
                    !addresses.insert("\(host):\(port)").inserted
                {
                    throw self.error(
                        .probe,
                        "has the same port for several copies, so one could answer for another: use a port such as 800${HOLDFAST_COPY}, or \"notify\""
                    )
                }
                // A standby reads its variables again later, but from the declaration with which it began to wait.
                let waiting: ProgramDeclaration = old.ofStandby.withLock { $0 } ?? self.declaration
                let hasSameSources: Bool =
                    (waiting.envFiles, waiting.environment) == (self.declaration.envFiles, self.declaration.environment)
                if let used = old.values, used != values || !hasSameSources { new = ProgramVariables(.read(values)) }
                self.warnings += warnings.filter { !self.warnings.contains($0) }
                self.searchPath = values["PATH"]
            } catch let error as UnreadableFile {
                // Do not replace a running program with one that cannot start.
                if old.values != nil { throw error }
                self.unreadableFile = error.description
            }
            self.variables[worker.workerName] = new
        }
    }

    /// Returns what the program would get now in addition to the agent's own variables.
    func readVariables() throws -> (values: [String: String], warnings: [String]) {
        var files: [String: EnvFile] = [:]
        return try self.readVariables(from: &files)
    }

    /// Also checks the URL of the probe.
    private func readVariables(from files: inout [String: EnvFile]) throws -> (
        values: [String: String], warnings: [String]
    ) {
        let result = try self.expandVariables(from: &files)
        _ = try self.networkProbe(with: result.values.withLeaseExamples)
        return result
    }

    /// Returns the probe if it is a URL.
    func networkProbe(with values: [String: String]) throws(ConfigurationError) -> NetworkProbe? {
        guard let url = self.declaration.probe.url else { return nil }
        let variables: [String: String] = values.merging(Permits.current.environment) { $1 }
        do { return try NetworkProbe(url, variables: variables) } catch { throw self.error(.probe, "\(error)") }
    }

    private func expandVariables(from files: inout [String: EnvFile]) throws -> (
        values: [String: String], warnings: [String]
    ) {
        guard !self.declaration.envFiles.isEmpty || !self.declaration.environment.isEmpty || self.copy != nil else {
            return ([:], [])
        }
        let own = self.copy.map { ["HOLDFAST_COPY": "\($0)"] } ?? [:]
        let inherited = ProcessInfo.processInfo.environment.merging(
            self.declaration.user.map(variables(ofUser:)) ?? [:]
        ) { $1 }
        var (assigned, warnings, size) = ([String: String](), [String](), 0)
        func counted(_ text: String, at site: @autoclosure () -> String) throws -> String {
            size += text.utf8.count
            guard size > Self.largestVariables else { return text }
            throw ConfigurationError(
                "\(site()): the variables of \(self.name) exceed 128 KiB: move large values into files of their own"
            )
        }
        func checkName(_ name: String, at site: @autoclosure () -> String) {
            guard case .line = self.declaration.command, !name.isShellName else { return }
            warnings.append("\(site()): a shell may drop a variable with such a name: write the command as a list")
        }
        for path in self.declaration.envFiles.paths {
            do {
                let file: EnvFile = try files[path] ?? self.readFile(at: path)
                files[path] = file
                warnings += file.warnings.map { "\(path):\($0.line): \($0.text)" }
                for assignment in file.assignments {
                    var site: String { "\(path):\(assignment.line)" }
                    var warning: String?
                    let sizeBefore: Int = size
                    let value: String? = try assignment.value(onWarning: { warning = $0 }) { name in
                        try (own[name] ?? assigned[name] ?? inherited[name]).map { try counted($0, at: site) }
                    }
                    if let warning { warnings.append("\(site): \(warning)") }
                    size = sizeBefore + assignment.name.utf8.count
                    assigned[assignment.name] = try value.map { try counted($0, at: site) }
                    checkName(assignment.name, at: site)
                }
            } catch let error as EnvFile.Problem { throw ConfigurationError("\(path):\(error.line): \(error.text)") }
        }
        var values = own
        /// A variable of `environment` can use the others. Its own name means the value that it replaces.
        func value(of name: String, usedBy users: [String]) throws -> String? {
            if let known = values[name] { return known }
            guard let text = self.declaration.environment[name], users.last != name else {
                return assigned[name] ?? inherited[name]
            }
            let site = "\(self.site(of: ["environment", name])): \(self.name)"
            guard !users.contains(name), users.count < 32 else {
                throw ConfigurationError(
                    "\(site): \(name) and \(users.abbreviated()) use each other: write one of the values out"
                )
            }
            do {
                let result = try text.expandingVariables {
                    try value(of: $0, usedBy: users + [name]).map { try counted($0, at: site) }
                }
                values[name] = result
                return result
            } catch let error as VariableError { throw ConfigurationError("\(site): \(name) \(error)") }
        }
        for name in self.declaration.environment.keys.sorted() {
            _ = try value(of: name, usedBy: [])
            checkName(name, at: self.site(of: ["environment", name]))
        }
        return (assigned.merging(values) { $1 }, warnings)
    }

    private func readFile(at path: String) throws -> EnvFile {
        let bytes: [UInt8]
        do {
            let url = URL(filePath: path)
            bytes = try PluginFile(
                url.lastPathComponent,
                in: PluginDirectory(path: url.deletingLastPathComponent().path),
                largest: ProgramFiles.largestSize,
                isProtected: self.hasProtectedFiles
            ).bytes
        } catch {
            let problem = self.error(.envFiles, "names \(path), which \(error.problem)")
            if case .unreadable = error.reason { throw UnreadableFile(description: problem.description) }
            throw problem
        }
        return try EnvFile(bytes)
    }
}
