import DependencyEngine
import FoundationEssentials
import Glibc
import HoldfastProcesses
import HoldfastUtilities

/// A failed start whose cause can go away without a change of the settings. systemd therefore starts the agent again.
struct StartError: Error, CustomStringConvertible {
    let description: String
}

/// Locks that keep a second copy of an agent from running. The kernel releases them when the process ends.
package enum ProcessLock {
    private static let descriptors = Locked<[String: Int32]>([:])

    /// Locks the agent's state directory against a second agent. Does nothing if the agent cannot write there.
    package static func acquire(directory: String) async throws {
        protectFromCleaning(directory)
        do { try await Self.acquire("\(directory)/agent.lock", for: directory) } catch is ConfigurationError {}
    }

    /// Locks the file at `path`, also if it was deleted or hidden by a mount since the last call. Waits briefly for
    /// the lock, because a killed process takes time to end.
    package static func acquire(_ path: String, for resource: String, remedy: String? = nil) async throws {
        for _ in 0..<20 where try Self.otherOwner(of: path) != nil {
            try await EngineClock.real.sleep(for: .milliseconds(50))
        }
        guard let owner = try Self.otherOwner(of: path) else { return }
        let process = owner > 0 ? "process \(owner)" : "in another container"
        throw StartError(
            description:
                "\(resource) is in use by another agent (\(process)): \(remedy ?? "stop that agent first, or use another path")"
        )
    }

    /// Tries to take the lock. Returns the id of the process that holds it, or nil if this process now holds it.
    private static func otherOwner(of path: String) throws -> pid_t? {
        try Self.descriptors.withLock { descriptors in
            var (opened, named) = (stat(), stat())
            if let old = descriptors[path], fstat(old, &opened) == 0,
                stat(path, &named) != 0 || (opened.st_dev, opened.st_ino) != (named.st_dev, named.st_ino)
            {
                close(old)
                descriptors[path] = nil
            }
            let descriptor = descriptors[path] ?? open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
            guard descriptor >= 0 else {
                throw ConfigurationError(
                    "cannot open \(path) (\(String(cString: strerror(errno)))): use a directory that the agent can write to"
                )
            }
            descriptors[path] = descriptor
            var lock = flock(l_type: Int16(F_WRLCK), l_whence: 0, l_start: 0, l_len: 0, l_pid: 0)
            // Other errors mean that the file system has no locks.
            guard fcntl(descriptor, F_SETLK, &lock) != 0, errno == EAGAIN || errno == EACCES else { return nil }
            _ = fcntl(descriptor, F_GETLK, &lock)
            return lock.l_pid
        }
    }

    /// Creates the directory for an agent's state, and locks it.
    package static func acquire(stateDirectory state: String) async throws {
        do { try FileManager.default.createDirectory(atPath: state, withIntermediateDirectories: true) } catch {
            throw ConfigurationError("cannot create \(state): check --state and the permissions")
        }
        try await Self.acquire(directory: state)
    }
}
