import DependencyEngine
import EngineAgent
import FoundationEssentials
import Glibc
import HoldfastConsensus
import HoldfastController
import HoldfastLeases
import HoldfastManifolds
import HoldfastUtilities
import HoldfastWire

// Commands for the data directory of a stopped controller. They block the calling thread.

extension ControllerConfiguration {
    /// Lets the controller start with a data directory that was moved while it was stopped. Without this, the
    /// controller would reject the Raft log as a copy.
    package func adoptDataDirectory() throws {
        let directory = DataDirectory(path: self.dataDirectory)
        try directory.checkVersion()
        try LogOrigin.adopt(directory.raftLog)
    }

    /// Performs the same checks as a starting controller, and applies all log entries, without changing the directory.
    /// Returns a summary.
    package func checkData() throws -> String {
        try self.withCopy { copy in
            try LogOrigin.check(DataDirectory(path: self.dataDirectory).raftLog)
            let identity = try IdentityFiles(directory: copy.file("identity")).load()
            _ = try StartHistory(path: copy.file("starts.json"))
            let accounts = copy.file("accounts.json")
            if let data = FileManager.default.contents(atPath: accounts),
                (try? JSONDecoder().decode(AccountTable.self, from: data)) == nil
            {
                throw ConfigurationError(
                    "\(accounts) is damaged: copy it from another controller. A single controller can do without it"
                )
            }
            let (store, log) = try RaftLogFile.open(in: copy, identity)
            try store.close()
            do {
                var state = try log.snapshot.map { try LeaseState(decoding: $0.data) } ?? LeaseState()
                for (index, entry) in zip(log.firstIndex..., log.entries)
                where index > log.snapshot?.index ?? 0 && entry.kind == .command {
                    _ = try state.apply(entry: entry.payload, answering: false)
                }
                return "\(self.dataDirectory) is intact (last entry: \(log.lastIndex), leases: \(state.count))"
            } catch {
                throw ConfigurationError("\(copy.raftLog) cannot be decoded (\(error)): \(damagedControllerRemedy)")
            }
        }
    }

    /// Writes a new backup file from the readable parts of the log, without changing the directory. Returns a summary.
    package func salvageData(to file: String) throws -> String {
        try self.withCopy(skipsUnreadable: true) { copy in
            let remains = try? LogRemains(path: copy.raftLog)
            let cluster = try? IdentityFiles(directory: copy.file("identity")).readDescription()
            let snapshot = try? remains?.snapshot.map { try LeaseState(decoding: $0.data) }
            var state = snapshot ?? LeaseState()
            let applied = (remains?.entries ?? []).count {
                $0.kind == .command && (try? state.apply(entry: $0.payload, answering: false)) != nil
            }
            let models = [remains?.model, cluster?.model].compactMap { $0 }.filter { UUID(uuidString: $0) != nil }
            // Choose the UUID of the model. The log and `cluster.json` each contain one, and either file can be
            // damaged. So prefer the UUID under which the recovered state has leases.
            guard let model = models.first(where: { !state.list(model: $0, limit: 1).isEmpty }) ?? models.first,
                snapshot != nil || applied > 0
            else {
                throw ConfigurationError(
                    "nothing can be read from \(copy.raftLog): try another controller, restore a backup, or bootstrap a new cluster"
                )
            }
            var header = BackupHeader(
                model: model,
                seconds: UInt64(max(Date().timeIntervalSince1970, 0)),
                origin: BackupOrigin(of: state.frozen, members: cluster?.controllers ?? [])
            )
            header.origin?.name(
                authorities: (try? String(contentsOfFile: copy.file("identity/ca.pem"), encoding: .utf8)) ?? ""
            )
            // A salvaged state can lack older changes too, so any backup may have more.
            try BackupFile(header: header, snapshot: Data(state.encodedSnapshot())).save(to: file) { _ in "a backup" }
            return """
                wrote \(file) from \(snapshot == nil ? "no" : "the") snapshot and \(applied) log entries \
                (leases: \(state.count), global time: \(state.globalTime.milliseconds) ms). \
                It can lack leases, pins and changes of accounts. Continue with 'Restore a backup' in backups.md
                """
        }
    }

    /// Calls `body` with a temporary copy of the directory, because opening the log or the identity can change their
    /// files.
    ///
    /// - Parameter skipsUnreadable: whether the copy gets zeros in place of the blocks that the disk cannot read.
    private func withCopy(skipsUnreadable: Bool = false, _ body: (DataDirectory) throws -> String) throws -> String {
        let (original, files) = (DataDirectory(path: self.dataDirectory), FileManager.default)
        try original.checkVersion()
        let lock = open(original.file("lock"), O_RDONLY | O_CLOEXEC)
        defer { if lock >= 0 { close(lock) } }
        guard lock < 0 || flock(lock, LOCK_SH | LOCK_NB) == 0 else {
            throw ConfigurationError("\(original.path) is in use: stop its controller first")
        }
        let copy = DataDirectory(path: files.temporaryDirectory.appending(path: "holdfast-\(UUID())").path)
        defer { try? files.removeItem(atPath: copy.path) }
        do {
            for folder in ["", "identity/", "identity/replacements/"]
            where folder.isEmpty || files.fileExists(atPath: original.file(folder)) {
                try files.createDirectory(
                    atPath: copy.file(folder),
                    withIntermediateDirectories: false,
                    attributes: [.posixPermissions: 0o700]
                )
                for name in try files.contentsOfDirectory(atPath: original.file(folder)).map({ folder + $0 }) {
                    var status = stat()
                    guard stat(original.file(name), &status) == 0, status.st_mode & S_IFMT == S_IFREG else { continue }
                    try Self.copy(original.file(name), size: status.st_size, to: copy.file(name), skipsUnreadable)
                }
            }
        } catch {
            throw ConfigurationError(
                "cannot copy \(original.path) to \(copy.path): check the disk and that you can read it, or set TMPDIR to a directory with more space"
            )
        }
        do { return try body(copy) } catch {
            throw ConfigurationError("\(error)".replacing(copy.path, with: original.path))
        }
    }

    private static func copy(_ path: String, size: Int, to target: String, _ skipsUnreadable: Bool) throws {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw CocoaError(.fileReadNoPermission) }
        defer { close(descriptor) }
        var data = Data(capacity: size)
        while data.count < size {
            var block = [UInt8](repeating: 0, count: min(size - data.count, 4_096))
            guard pread(descriptor, &block, block.count, data.count) >= 0 || skipsUnreadable else {
                throw CocoaError(.fileReadUnknown)
            }
            data += block
        }
        try data.write(to: URL(filePath: target))
    }
}
