package import DependencyEngine
import Glibc
import HoldfastController

extension Manifold {
    /// Provides the controller's data directory, and locks it so that no second controller can use it.
    ///
    /// The worker waits while the directory is missing, is not writable, or is in use, because its file system may not
    /// be mounted yet, or the previous controller may still be stopping. If the Raft log is a copy, which may lack
    /// votes and entries, the engine shuts down; see `LogOrigin`.
    ///
    /// - Parameter path: an absolute path.
    package static func dataDirectory(path: String) -> Manifold {
        Manifold(.dataDirectory) {
            try DataDirectory(path: path).checkVersion()
            let lock = try DirectoryLock(directory: path)
            // Detect a copied Raft log now, before this controller contacts any other controller with outdated data.
            do { try LogOrigin.check(DataDirectory(path: path).raftLog) } catch {
                lock.release()
                throw error
            }
            return DataDirectoryWorker(lock: lock, path: path)
        } provides: {
            DataDirectory(path: $0.path)
        }
        .classifying { $0 is IdentityError || ($0 as? LogStoreError)?.code.isRetryable == false ? .fatal($0) : nil }
        .restart(RestartPolicy(maximumDelay: .seconds(5)))
    }
}

struct DataDirectoryWorker: Worker {
    let lock: DirectoryLock
    let path: String

    func run(_ context: WorkerContext) async throws {
        defer { self.lock.release() }
        await context.stop.wait()
    }
}

/// The error for a data directory that cannot be used.
struct DataDirectoryError: Error, CustomStringConvertible {
    var description: String
}

/// An exclusive lock on a directory. The kernel releases it when the process ends, also after a crash.
final class DirectoryLock: Sendable {
    private let descriptor: Int32

    /// Acquires the lock, or throws an error immediately if another controller has it.
    ///
    /// Also writes the id of this process to the file `lock`. A second controller shows this id in its error message.
    init(directory: String) throws(DataDirectoryError) {
        // A directory without `identity` may be a mount point whose file system is not mounted yet. Do not create the
        // lock there, because it would not protect the file system that is mounted later.
        if access("\(directory)/identity", F_OK) != 0, errno != EACCES {
            throw DataDirectoryError(
                description:
                    "\(directory) has no data of a controller: mount it. If the data is lost, set \"controllers\" "
                    + "and \"cluster-secret\", and restart the controller; see 'Replace a lost disk' in maintenance.md"
            )
        }
        let path = "\(directory)/lock"
        let descriptor = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else {
            let reason = String(cString: strerror(errno))
            throw DataDirectoryError(
                description: "cannot open \(path) (\(reason)): make \(directory) writable for the controller's user"
            )
        }
        guard flock(descriptor, LOCK_EX | LOCK_NB) == 0 else {
            var text = [UInt8](repeating: 0, count: 32)
            let count = max(0, pread(descriptor, &text, text.count, 0))
            let owner = String(decoding: text.prefix(count).prefix { $0 != 10 }, as: UTF8.self)
            close(descriptor)
            throw DataDirectoryError(
                description:
                    "\(directory) is in use by another controller\(owner.isEmpty ? "" : " (process \(owner))"): stop "
                    + "that controller first, or use another directory"
            )
        }
        let text = Array("\(getpid())\n".utf8)
        ftruncate(descriptor, 0)
        pwrite(descriptor, text, text.count, 0)
        self.descriptor = descriptor
    }

    /// Releases the lock. Call this exactly once.
    func release() { close(self.descriptor) }
}
