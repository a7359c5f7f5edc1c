import FoundationEssentials
import HoldfastCFiles
import HoldfastConsensus

/// The inode and creation time of a Raft log's file, with which a controller detects that it was started from a copy.
///
/// A copy can lack votes and entries that the controller has acknowledged. A lease could then get two holders.
///
/// The origin is stored next to the log. All functions block the calling thread.
package struct LogOrigin: Codable {
    private struct FileIdentity: Codable {
        var inode: UInt64 = 0
        /// The creation time, or 0 if the system reports none.
        var birth: UInt64 = 0

        init(_ path: String) throws(LogStoreError) {
            guard holdfast_file_identity(path, &self.inode, &self.birth) == 0 else { throw .permission(path) }
        }

        /// Compares the creation times only if both are known, because a driver can begin or cease to report them.
        func isSameFile(as other: Self) -> Bool {
            self.inode == other.inode && (self.birth == other.birth || self.birth == 0 || other.birth == 0)
        }
    }

    private let log: FileIdentity
    /// The inode and creation time of the `.origin` file, in which this value is stored. The controller creates that
    /// file again whenever it opens or closes the log, so its identity changes. If someone copies a backup over the
    /// existing files, the identity stored in the backup no longer matches the file, which reveals the copy.
    private let own: FileIdentity
    /// How often the log was opened and closed. The log contains this number too. If the log's number is lower, someone
    /// has overwritten the log with an older copy.
    let uses: UInt64

    /// Returns the stored origin, or nil if no controller has used the log yet.
    static func load(of log: String) throws(LogStoreError) -> LogOrigin? {
        let path = Self.path(of: log)
        guard LogFile.exists(path) else { return nil }
        guard let data = FileManager.default.contents(atPath: path) else { throw .permission(path) }
        guard let origin = try? JSONDecoder().decode(Self.self, from: data) else {
            throw .corrupt(log, "\(path) is not valid")
        }
        return origin
    }

    /// Replaces the stored origin with one for the file that is at `log` now.
    static func save(of log: String, uses: UInt64) throws(LogStoreError) {
        let path = Self.path(of: log)
        try Self.write(of: log, uses: uses, to: path + ".new")
        try LogFile.publish(path + ".new", as: path)
    }

    private static func write(of log: String, uses: UInt64, to path: String) throws(LogStoreError) {
        do {
            if !LogFile.exists(path) { try Data().write(to: URL(filePath: path)) }
            let origin = try LogOrigin(log: FileIdentity(log), own: FileIdentity(path), uses: uses)
            try JSONEncoder().encode(origin).write(to: URL(filePath: path))
        } catch {
            throw .unwritable(path, cause: error)
        }
    }

    /// Throws an error with the code `copied` if the log is not the file that the controller has used before.
    package static func check(_ log: String) throws(LogStoreError) {
        guard LogFile.exists(log), let stored = try Self.load(of: log) else { return }
        let (current, own) = try (FileIdentity(log), FileIdentity(Self.path(of: log)))
        if current.isSameFile(as: stored.log), own.isSameFile(as: stored.own) { return }
        throw LogStoreError(
            .copied,
            "the log \(log) is a copy: if you moved it while the controller was stopped, run 'holdfastd adopt --config FILE'. If it is a backup, "
                + damagedControllerRemedy
        )
    }

    /// Records the file at `log` as the controller's own log, so that `check` no longer treats the file as a copy.
    package static func adopt(_ log: String) throws(LogStoreError) {
        try LogFile.requireReadableAndWritable(log)
        guard let stored = try Self.load(of: log) else { return }
        // Overwrite the file instead of replacing it, so that it keeps its owner if root runs this command.
        try Self.write(of: log, uses: stored.uses, to: Self.path(of: log))
    }

    private static func path(of log: String) -> String { log + ".origin" }
}
