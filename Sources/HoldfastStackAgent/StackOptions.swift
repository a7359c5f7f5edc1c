import ArgumentParser
import DependencyEngine
import EngineAgent
import FoundationEssentials
import Glibc
import HoldfastUtilities

/// The options that choose the files of a stack.
struct StackOptions: ParsableArguments, Sendable {
    /// The directory from which the systemd service reads its stack.
    static let serviceFolder = "/etc/holdfast-agent"
    private static let defaultNames = [ProgramFiles.stackName, "holdfast.yml"]

    @Option(
        help: ArgumentHelp(
            "Run the programs that the files in this directory declare, such as NAME.holdfast.yaml.",
            valueName: "directory"
        )
    )
    var plugins: String?
    @Option(
        name: .shortAndLong,
        help: ArgumentHelp(
            "The stack. (default: holdfast.yaml or holdfast.yml in the current directory, or else the files in \(Self.serviceFolder))",
            valueName: "file"
        )
    )
    var file: String?

    func validate() throws {
        if self.file != nil, self.plugins != nil { throw ValidationError("use either --file or --plugins") }
    }

    static func isServiceFolder(_ path: String) -> Bool { realPath(of: path) == realPath(of: Self.serviceFolder) }

    /// The file with the settings of the agent itself, if there is one.
    static var settingsFile: String? { ConfigOption<StackUnit>.defaultPath }

    /// Whether this process is the systemd service.
    static var isService: Bool { serviceDirectory("RUNTIME_DIRECTORY", of: HoldfastAgent.name) != nil }

    /// The single file that declares all programs. Nil if the agent reads a directory instead.
    var stackFile: URL? {
        let inFolder = self.plugins == nil && !Self.isServiceFolder(".") ? Self.stackNames(in: ".").first : nil
        return (self.file ?? inFolder).map { URL(filePath: absolutePath($0)) }
    }

    /// The files in `folder` that the agent would read without an option. It uses the first one. A broken symbolic link
    /// counts too, so that it causes an error instead of the choice of another stack.
    static func stackNames(in folder: String) -> [String] {
        Self.defaultNames.filter {
            var status = stat()
            return lstat("\(folder)/\($0)", &status) == 0
        }
    }

    private var directory: String? {
        self.stackFile?.deletingLastPathComponent().path ?? self.plugins.map(absolutePath)
    }

    /// Where the stack is declared. Nil if that is the folder of the systemd service.
    var location: StackLocation? {
        guard let directory = self.directory, !Self.isServiceFolder(directory) else { return nil }
        return realPath(of: directory).map {
            StackLocation(folder: $0, file: self.stackFile?.path ?? "\(directory)/\(ProgramFiles.stackName)")
        }
    }

    /// Returns the files to read. Throws if the user has probably started the agent in the wrong folder.
    func source() throws -> PluginSource {
        if self.directory == nil, !Self.isService { try Self.requireOnlyServiceStack() }
        var source = PluginSource(
            directory: self.directory ?? Self.serviceFolder,
            file: self.stackFile?.lastPathComponent
        )
        if self.file == nil, source.file != nil { source.ignored = Array(Self.stackNames(in: ".").dropFirst()) }
        return source
    }

    /// Throws unless the stack of the systemd service is the only one that the user can mean.
    private static func requireOnlyServiceStack() throws {
        let hasService = access(Self.serviceFolder, F_OK) == 0
        let service = hasService ? ". For the stack of the service, use --plugins \(Self.serviceFolder)" : ""
        for (level, folder) in StackAddress.enclosingFolders.enumerated() {
            if Self.isServiceFolder(folder) { return }
            guard Self.stackNames(in: folder).isEmpty else {
                throw ConfigurationError("the nearest stack is in \(folder): run this command there\(service)")
            }
            let names = ((try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? []).sorted()
            guard let name = names.first(where: Self.looksLikeStack) else { continue }
            let (file, directory) = level == 0 ? (name, ".") : ("\(folder)/\(name)", folder)
            throw ConfigurationError(
                "this directory has no \(ProgramFiles.stackName): to use \(file), add --file \(file.quotedForShell). For all files NAME.\(ProgramFiles.stackName), add --plugins \(directory.quotedForShell)\(service)"
            )
        }
        guard hasService else {
            throw ConfigurationError(
                "this directory has no \(ProgramFiles.stackName): create it with a line such as 'web: ./server', or name another file, as in --file Procfile"
            )
        }
    }

    private static func looksLikeStack(_ file: String) -> Bool {
        let name = file.lowercased()
        return name == "procfile" || name.hasPrefix("procfile.")
            || !name.hasPrefix(".") && Self.defaultNames.contains(where: name.hasSuffix)
    }
}
