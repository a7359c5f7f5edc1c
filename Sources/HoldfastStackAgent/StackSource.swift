import DependencyEngine
import EngineAgent
import Glibc
import HoldfastCommandLine

/// One file of a stack.
struct StackFile: Sendable {
    let name: String
    let checksum: UInt64
    var programs: [ProgramEntry]
}

/// The files that declare a stack. Its methods block the calling thread.
struct StackSource: Sendable {
    /// An absolute path. Its symbolic links are followed again at each reload.
    let directory: String
    /// The name of the only file, if the agent does not read the whole directory. As with a Makefile, the agent does
    /// not check who can change this file.
    let file: String?
    /// Other files that the user may have meant instead of `file`.
    var ignored: [String] = []

    /// The path of the only file, or else of the directory.
    var path: String { self.file.map(self.path(of:)) ?? self.directory }

    func path(of name: String) -> String { (self.directory == "/" ? "/" : self.directory + "/") + name }

    private var isProtected: Bool { self.file == nil && geteuid() == 0 }

    private func resolvedDirectory() throws -> PluginDirectory {
        try PluginDirectory(path: self.directory).resolved(isProtected: self.isProtected)
    }

    private func names(in directory: PluginDirectory) throws -> [String] {
        try self.file.map { [$0] } ?? directory.list(suffixes: [ProgramFiles.stackName])
    }

    private func load(_ name: String, in directory: PluginDirectory) throws(PluginRejection) -> PluginFile {
        try PluginFile(name, in: directory, largest: ProgramFiles.largestSize, isProtected: self.isProtected)
    }

    /// Returns the checksum of each file that can be read now, by its name.
    func checksums() -> [String: UInt64] {
        guard let directory = try? self.resolvedDirectory(), let names = try? self.names(in: directory) else {
            return [:]
        }
        return Dictionary(uniqueKeysWithValues: names.compactMap { try? ($0, self.load($0, in: directory).checksum) })
    }

    /// Reads all files. Throws an error with one line for each problem if one of them is not valid.
    func read() throws -> (files: [StackFile], warnings: [String]) {
        let directory = try self.resolvedDirectory()
        var (files, problems) = ([StackFile](), [String]())
        for name in try self.names(in: directory) {
            do {
                let file = try self.load(name, in: directory)
                let programs = try ProgramFiles.read(file.bytes, path: file.path, directory: self.directory)
                files.append(StackFile(name: name, checksum: file.checksum, programs: programs))
            } catch let error as PluginRejection {
                problems.append("\(self.directory)/\(name) \(error.problem)")
            } catch { problems.append("\(error)") }
        }
        guard problems.isEmpty else { throw ConfigurationError(problems.joined(separator: "\n")) }
        var warnings = ProgramFiles.likelyMistakes(in: files.flatMap(\.programs))
        warnings += self.ignored.map { "ignoring \($0), because there is also \(self.path): remove one of them" }
        if self.file == nil {
            warnings += ProgramFiles.warnings(aboutIgnored: try directory.list(suffixes: [".yaml", ".yml"]))
        }
        guard files.allSatisfy(\.programs.isEmpty) else { return (files, warnings) }
        let problem =
            "the stack has no programs: add a line such as 'web: ./server' to \(directory.path)/\(self.file ?? ProgramFiles.stackName)"
        throw ConfigurationError(([problem] + warnings).joined(separator: "; "))
    }
}
