import EngineAgent
import FoundationEssentials
import Glibc

/// Where a stack is declared.
struct StackLocation {
    /// The folder of the stack's file, with its symbolic links resolved when the agent started.
    let folder: String
    /// The path of the file, with unresolved symbolic links. If a link changes later, the path leads to another folder.
    let file: String
}

/// A symbolic link `NAME.socket.file` next to a stack's socket leads to the stack's file. Outside a service, `NAME` is
/// derived from the folder of that file.
extension AgentSockets {
    /// Returns the name of the socket of the agent that runs the programs in `folder`. It is a hash instead of the
    /// folder's name, because the path of a socket is limited to about 100 bytes.
    static func name(ofStack folder: String?) -> String {
        folder.map { String(PluginFile.checksum(of: Array($0.utf8)), radix: 36) } ?? Self.defaultName
    }

    /// Returns the possible socket paths of a user's agents that run the programs declared in `folder`. An agent
    /// matches if its program file was in this folder when the agent started. It also matches if the file's path leads
    /// to this folder now, because a symbolic link has changed.
    private func sockets(of user: uid_t, stack folder: String) -> [String] {
        (self.privateDirectories(of: user) + self.serviceDirectories(of: user)).flatMap { directory in
            let links = ((try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []).filter {
                $0.hasSuffix(".socket.file") && Self.folder(ofLink: "\(directory)/\($0)") == folder
            }
            return ["\(directory)/\(Self.name(ofStack: folder)).socket"]
                + links.sorted().map { "\(directory)/\($0.dropLast(".file".count))" }
        }
    }

    private static func folder(ofLink link: String) -> String? {
        guard let file = try? FileManager.default.destinationOfSymbolicLink(atPath: link) else { return nil }
        return realPath(of: URL(filePath: file).deletingLastPathComponent().path)
    }

    /// Whether the current user runs an agent for the programs in this folder. Also true if the user has run such an
    /// agent earlier, and the file that declared its programs still exists. That file can have any name.
    func hasStack(in folder: String) -> Bool {
        self.sockets(of: geteuid(), stack: folder).contains { access($0, F_OK) == 0 || access("\($0).file", F_OK) == 0 }
    }

    /// Returns the socket of the user's agent that runs the programs in `folder`. That agent may be a systemd service.
    /// If `folder` is nil, returns the socket of the service.
    func runningAgent(of user: uid_t = geteuid(), stack folder: String?) -> String? {
        guard let folder else { return self.runningAgent(of: user) }
        return self.sockets(of: user, stack: folder).first(where: Self.isListening)
    }

    /// Finds a running agent of another user, which only root can do.
    ///
    /// An agent is identified by the folder of the stack file that it runs. This method tries each of `folders` in
    /// turn, and returns the first agent that it finds.
    func agentOfOtherUser(stacks folders: [String?]) -> (socket: String, user: uid_t, folder: String?)? {
        guard geteuid() == 0 else { return nil }
        func names(in path: String) -> [String] { (try? FileManager.default.contentsOfDirectory(atPath: path)) ?? [] }
        let numbers = (names(in: "/tmp") + names(in: "/dev/shm")).filter { $0.hasPrefix("\(self.program)-") }.map {
            String($0.dropFirst(self.program.count + 1).prefix(while: \.isNumber))
        }
        let users = Set((numbers + names(in: "/run/user")).compactMap { uid_t($0) }).subtracting([0]).sorted()
        for folder in folders {
            for user in users {
                if let socket = self.runningAgent(of: user, stack: folder) {
                    return (socket, user, folder)
                }
            }
        }
        return nil
    }
}
