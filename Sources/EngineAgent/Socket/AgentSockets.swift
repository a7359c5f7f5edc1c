import DependencyEngine
import FoundationEssentials
package import Glibc
import HoldfastProcesses

/// Locates the control sockets of all running copies of one agent program.
///
/// An agent that does not run as a systemd service has its socket in a directory that only its user can access.
package struct AgentSockets {
    package static let defaultName = "engine"

    package let program: String

    package init(program: String) { self.program = program }

    package var service: String { "/run/\(self.program)/engine.socket" }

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

    /// The sockets that a user's agent can have if it runs as a systemd service.
    func services(of user: uid_t = geteuid()) -> [String] {
        (user == geteuid() ? [self.service] : []) + ["\(self.runtimeDirectory(of: user))/\(self.program)/engine.socket"]
    }

    /// The directories of all services of this program that a user's commands can mean, each with its own socket.
    package func serviceDirectories(of user: uid_t) -> [String] {
        ((user == geteuid() ? ["/run"] : []) + [self.runtimeDirectory(of: user)]).flatMap { parent in
            let names = (try? FileManager.default.contentsOfDirectory(atPath: parent)) ?? []
            return names.filter { "\($0)-".hasPrefix("\(self.program)-") }.sorted().map { "\(parent)/\($0)" }
        }
    }

    /// The existing directories among `directories` that only the user can access.
    package func privateDirectories(of user: uid_t = geteuid()) -> [String] {
        self.directories(of: user).filter { Self.isPrivate($0, to: user) }
    }

    /// Returns the socket of the user's systemd service, or else that of a running agent with the default name.
    package func runningAgent(of user: uid_t = geteuid()) -> String? {
        self.services(of: user).first { access($0, W_OK) == 0 }
            ?? self.privateDirectories(of: user).map { "\($0)/\(Self.defaultName).socket" }.first(
                where: Self.isListening
            )
    }

    /// Chooses the path of this agent's socket: `given`, that of the service, or one in a private directory.
    package func choosePath(_ given: String?, name: String = Self.defaultName) throws -> String {
        if let path = given ?? serviceDirectory("RUNTIME_DIRECTORY", of: self.program).map({ "\($0)/engine.socket" }) {
            return path
        }
        for directory in self.directories() {
            mkdir(directory, 0o700)
            guard Self.isPrivate(directory) else { continue }
            protectFromCleaning(directory)
            return "\(directory)/\(name).socket"
        }
        throw ConfigurationError("cannot create a private directory in /tmp or /dev/shm: use --socket")
    }

    /// Locks a socket, so that no second agent can use it.
    package static func lock(_ path: String, remedy: String? = nil) async throws {
        try? FileManager.default.createDirectory(
            at: URL(filePath: path).deletingLastPathComponent(),
            withIntermediateDirectories: true
        )
        try await ProcessLock.acquire("\(path).lock", for: path, remedy: remedy)
    }

    /// Throws if another agent, such as the systemd service, has locked the socket at `path`.
    ///
    /// - Parameter resource: what that agent runs, for the error.
    package static func refuseSecondAgent(at path: String, for resource: String, remedy: String? = nil) async throws {
        // The directory with the lock file of a service exists only while the service runs.
        guard access("\(path).lock", W_OK) == 0 else { return }
        try await ProcessLock.acquire("\(path).lock", for: resource, remedy: remedy)
    }

    /// Whether an agent accepts connections at `path`. The file alone is not enough, because a killed agent leaves its
    /// socket behind.
    package static func isListening(_ path: String) -> Bool {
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
