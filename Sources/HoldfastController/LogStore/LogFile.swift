import Glibc
import HoldfastUtilities

/// Checks, renames and removes the file of a log while it is not open in SQLite.
///
/// SQLite reports most problems with a path as "unable to open". These checks report each problem with its own message.
enum LogFile {
    /// Also true if the disk does not answer, so that a failed read never counts as a lost file.
    static func exists(_ path: String) -> Bool { !isMissing(path: path) }

    static func isEmpty(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_size == 0
    }

    static func requireDirectory(of path: String) throws(LogStoreError) {
        let directory = Self.directory(of: path)
        guard Self.exists("\(directory)/") else {
            throw LogStoreError(
                .missingDirectory,
                "the directory \(directory) does not exist: create it, or correct data-directory"
            )
        }
    }

    static func requireReadableAndWritable(_ path: String) throws(LogStoreError) {
        guard Self.exists(path) else {
            throw LogStoreError(
                .missingFile,
                "there is no log at \(path): correct data-directory. If the log is lost, let the controller join again with the secret; see 'Replace a lost disk' in maintenance.md. Without a majority, restore a backup"
            )
        }
        guard access(path, R_OK | W_OK) == 0, access(Self.directory(of: path), R_OK | W_OK | X_OK) == 0 else {
            throw .permission(path)
        }
    }

    /// Removes the incomplete log at `path`, if there is one. An interrupted `SQLiteLogStore.create` can leave one.
    static func remove(_ path: String) throws(LogStoreError) {
        for name in [path, path + "-wal", path + "-shm", path + "-journal"] where unlink(name) != 0 && errno != ENOENT {
            throw LogStoreError(
                .permission,
                "\(name) cannot be removed (\(Self.reason())): give the controller's user the right to write its directory"
            )
        }
    }

    /// Gives a new log its final name. Returns when the file and its name are on the disk.
    static func publish(_ unfinished: String, as path: String) throws(LogStoreError) {
        try Self.synchronize(unfinished)
        guard rename(unfinished, path) == 0 else {
            throw LogStoreError(.ioFailed, "\(path) cannot be created (\(Self.reason())): check the disk")
        }
        try Self.synchronize(Self.directory(of: path))
    }

    private static func synchronize(_ path: String) throws(LogStoreError) {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        defer { if descriptor >= 0 { close(descriptor) } }
        guard descriptor >= 0, fsync(descriptor) == 0 else {
            throw LogStoreError(
                .ioFailed,
                "\(path) cannot be written to the disk (\(Self.reason())): check the disk"
            )
        }
    }

    private static func directory(of path: String) -> String {
        guard let slash = path.lastIndex(of: "/") else { return "." }
        return slash == path.startIndex ? "/" : String(path[..<slash])
    }

    private static func reason() -> String { String(cString: strerror(errno)) }
}
