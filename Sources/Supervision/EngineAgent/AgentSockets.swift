import FoundationEssentials
import Glibc
import HoldfastAPIMessages
import HoldfastAgentCommands

/// Where a stack, which is the set of programs that an agent runs, is declared.
struct StackLocation {
    /// The folder of the stack's file, with its symbolic links resolved when the agent started.
    let folder: String
    /// The path of the file, with unresolved symbolic links. If a link changes later, the path leads to another folder.
    let file: String
}

/// Locates the control sockets of all running copies of one agent program.
///
/// An agent that does not run as a systemd service has its socket in a directory that only its user can access. The
/// socket's name is derived from the folder of the file that declares the agent's programs. A symbolic link
/// `NAME.socket.file` next to the socket leads to that file.
struct AgentSockets {
    let program: String

    var service: String { "/run/\(self.program)/engine.socket" }

    private func runtimeDirectory(of user: uid_t) -> String {
        (user == geteuid() ? ProcessInfo.processInfo.environment["XDG_RUNTIME_DIR"] : nil) ?? "/run/user/\(user)"
    }

    /// The directories in which a user's agents may have their sockets, in order of preference. There are several,
    /// because a cron job has no `XDG_RUNTIME_DIR`, and a read-only container can often write only to /dev/shm.
    func directories(of user: uid_t = geteuid()) -> [String] {
        // Include the id of the container's mount namespace in the name of the directory in /dev/shm. The containers of
        // a Kubernetes pod share /dev/shm. Without the id, their agents could get the same socket name, because the
        // same path can mean a different folder in each container.
        var mounts = stat()
        let container = stat("/proc/self/ns/mnt", &mounts) == 0 ? "-\(mounts.st_ino)" : ""
        let name = "\(self.program)-\(user)"
        return [
            "\(self.runtimeDirectory(of: user))/\(name)", "/tmp/\(name)",
            "/dev/shm/\(name)\(container)",
        ]
    }

    /// Whether a directory belongs to this user, and no other user can access it.
    static func isPrivate(_ directory: String, to user: uid_t = geteuid()) -> Bool {
        var status = stat()
        return lstat(directory, &status) == 0 && status.st_uid == user && status.st_mode & 0o077 == 0
    }

    /// Returns the socket path of the agent that runs the programs in `folder`. It contains a hash instead of the
    /// folder's name, because the path of a socket is limited to about 100 bytes.
    static func socket(in directory: String, stack folder: String?) -> String {
        "\(directory)/\(folder.map { String(PluginFile.checksum(of: Array($0.utf8)), radix: 36) } ?? "engine").socket"
    }

    /// Returns the possible socket paths of a user's agents that run the programs declared in `folder`. An agent
    /// matches if its program file was in this folder when the agent started. It also matches if the file's path leads
    /// to this folder now, because a symbolic link has changed.
    private func sockets(of user: uid_t, stack folder: String?) -> [String] {
        self.directories(of: user).filter { Self.isPrivate($0, to: user) }.flatMap { directory in
            let links = ((try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []).filter {
                folder != nil && $0.hasSuffix(".socket.file") && Self.folder(ofLink: "\(directory)/\($0)") == folder
            }
            return [Self.socket(in: directory, stack: folder)]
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
    func runningAgent(of user: uid_t = geteuid(), stack folder: String?) async -> String? {
        let isOwn = user == geteuid()
        let services =
            (isOwn ? [self.service] : []) + ["\(self.runtimeDirectory(of: user))/\(self.program)/engine.socket"]
        for path in services where access(path, W_OK) == 0 {
            guard folder != nil else { return path }
            let plugins = try? await JSONDecoder().decode(
                PluginReport.self,
                from: Data(callEngine(at: path, owner: isOwn ? nil : user, EngineMethod.plugins.rawValue, [:]))
            )
            if plugins?.directory.flatMap(realPath) == folder { return path }
        }
        return self.sockets(of: user, stack: folder).first(where: Self.isListening)
    }

    /// Finds a running agent of another user, which only root can do.
    ///
    /// An agent is identified by the folder of the stack file that it runs. This method tries each of `folders` in
    /// turn, and returns the first agent that it finds.
    func agentOfOtherUser(stacks folders: [String?]) async -> (socket: String, user: uid_t, folder: String?)? {
        guard geteuid() == 0 else { return nil }
        func names(in path: String) -> [String] { (try? FileManager.default.contentsOfDirectory(atPath: path)) ?? [] }
        let numbers = (names(in: "/tmp") + names(in: "/dev/shm")).filter { $0.hasPrefix("\(self.program)-") }.map {
            String($0.dropFirst(self.program.count + 1).prefix(while: \.isNumber))
        }
        let users = Set((numbers + names(in: "/run/user")).compactMap { uid_t($0) }).subtracting([0]).sorted()
        for folder in folders {
            for user in users {
                if let socket = await self.runningAgent(of: user, stack: folder) {
                    return (socket, user, folder)
                }
            }
        }
        return nil
    }

    /// Whether an agent accepts connections at `path`. The file alone is not enough, because a killed agent leaves its
    /// socket behind.
    static func isListening(_ path: String) -> Bool {
        var (address, status) = (sockaddr_un(), stat())
        guard lstat(path, &status) == 0, status.st_mode & S_IFMT == S_IFSOCK,
            path.utf8.count < MemoryLayout.size(ofValue: address.sun_path)
        else { return false }
        let descriptor = Glibc.socket(
            AF_UNIX,
            Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue),
            0
        )
        defer { close(descriptor) }
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
        return withUnsafeBytes(of: address) {
            connect(descriptor, $0.bindMemory(to: sockaddr.self).baseAddress, socklen_t($0.count)) == 0
                || errno == EAGAIN
        }
    }
}
