import ArgumentParser
import DependencyEngine
import EngineAgent
import FoundationEssentials
import Glibc
import HoldfastStackFiles

/// The options that choose the files of a stack.
struct StackOptions: ParsableArguments, Sendable {
    /// The directory from which the systemd service reads its stack.
    static let serviceFolder = "/etc/holdfast-agent"

    @OptionGroup(visibility: .hidden) var config: ConfigOption<StackUnit>
    @Option(
        help: ArgumentHelp(
            "Run the programs that the files in this directory declare. (default: \(Self.serviceFolder))",
            valueName: "directory",
            visibility: .hidden
        )
    )
    var plugins: String?
    @Option(
        name: .shortAndLong,
        help: ArgumentHelp(
            "The stack. (default: holdfast.yaml in the current folder, or else the files in \(Self.serviceFolder))",
            valueName: "file"
        )
    )
    var file: String?

    func validate() throws {
        if self.file != nil, self.plugins != nil { throw ValidationError("use either --file or --plugins") }
    }

    static func isServiceFolder(_ path: String) -> Bool { realPath(of: path) == realPath(of: Self.serviceFolder) }

    /// Whether this process is the systemd service.
    static var isService: Bool { serviceDirectory("RUNTIME_DIRECTORY", of: HoldfastAgent.name) != nil }

    /// The single file that declares all programs. Nil if the agent reads a directory instead.
    var stackFile: URL? {
        let isInFolder = self.plugins == nil && access(ProgramFiles.stackName, F_OK) == 0 && !Self.isServiceFolder(".")
        return (self.file ?? (isInFolder ? ProgramFiles.stackName : nil)).map { URL(filePath: absolutePath($0)) }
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
    func source() throws -> StackSource {
        if self.directory == nil, !Self.isService {
            if let folder = StackAddress.nearestStack, access("\(folder)/\(ProgramFiles.stackName)", F_OK) == 0 {
                throw ConfigurationError("the nearest stack is in \(folder): run this command there")
            }
            if access(Self.serviceFolder, F_OK) != 0 {
                throw ConfigurationError(
                    "this folder has no \(ProgramFiles.stackName): create it with a line such as 'web: ./server', or name another file, as in --file Procfile"
                )
            }
        }
        return StackSource(directory: self.directory ?? Self.serviceFolder, file: self.stackFile?.lastPathComponent)
    }
}
