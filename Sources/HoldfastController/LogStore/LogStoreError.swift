import HoldfastCSQLite
import HoldfastConsensus

/// Why a log store failed, and what an operator can do.
///
/// After `ioFailed` or `diskFull`, the last change may or may not be on the disk. So the caller must close the store,
/// open it again and load the state. After other errors, nothing has changed.
package struct LogStoreError: Error, Sendable, CustomStringConvertible {
    package enum Code: String, Sendable, Hashable, CaseIterable {
        case missingDirectory
        case missingFile
        /// A log already exists where a new one should be created.
        case alreadyExists
        /// The file cannot be opened, usually because the process has no permission to read and write the file or its
        /// directory.
        case permission
        /// Another process has opened the file.
        case inUse
        /// The file belongs to another program, or is not a database.
        case notALog
        case otherCluster
        case otherServer
        /// A release with another format has written the log.
        case otherSchema
        case corrupt
        /// The file is a copy, and not the original log that the controller has used. A copy can lack recent votes and
        /// entries.
        case copied
        case diskFull
        /// A read or write failed.
        case ioFailed = "writeFailed"
        /// The write does not fit the stored log, for example because it would leave a gap.
        case invalidWrite
        /// The store has been closed.
        case closed

        /// Whether a later attempt to open the log can succeed, for example because a full disk has free space again.
        package var isRetryable: Bool {
            switch self {
            case .permission, .inUse, .diskFull, .ioFailed, .closed, .invalidWrite: true
            case .missingDirectory, .missingFile, .alreadyExists, .notALog, .otherCluster, .otherServer, .otherSchema,
                .corrupt, .copied:
                false
            }
        }
    }

    package var code: Code
    /// What is wrong, usually with the path of the file and advice for an operator.
    package var message: String
    /// The error that caused this one, usually an error of SQLite. Nil if there is none.
    package var cause: (any Error)?

    package init(_ code: Code, _ message: String, cause: (any Error)? = nil) {
        self.code = code
        self.message = message
        self.cause = cause
    }

    package var description: String {
        guard let cause else { return self.message }
        return "\(self.message) (\(cause))"
    }

    static func corrupt(_ path: String, _ what: String, cause: (any Error)? = nil) -> LogStoreError {
        LogStoreError(
            .corrupt,
            "the log \(path) is damaged (\(what)) and was not changed: check the disk, and \(damagedControllerRemedy)",
            cause: cause
        )
    }

    static func notALog(_ path: String, cause: (any Error)? = nil) -> LogStoreError {
        LogStoreError(
            .notALog,
            "\(path) is not a Holdfast log: set data-directory to this controller's own directory. If the file is damaged, "
                + damagedControllerRemedy,
            cause: cause
        )
    }

    static func unwritable(_ path: String, cause: (any Error)? = nil) -> LogStoreError {
        LogStoreError(
            .ioFailed,
            "\(path) cannot be written: check the disk, its free space and the permissions",
            cause: cause
        )
    }

    static func permission(_ path: String, cause: (any Error)? = nil) -> LogStoreError {
        LogStoreError(
            .permission,
            "the log \(path) cannot be opened for reading and writing: give the controller's user both rights for it and for its "
                + "directory",
            cause: cause
        )
    }

    static func unreadable(_ path: String, cause: (any Error)? = nil) -> LogStoreError {
        LogStoreError(
            .ioFailed,
            "the log \(path) cannot be read or written: check the disk. The controller continues when the disk works again. "
                + "If the disk is broken, replace it; see 'Replace a lost disk' in maintenance.md",
            cause: cause
        )
    }

    /// Converts an error that has occurred while `connection` was used.
    ///
    /// SQLite reports a read that has failed with `EIO` as damage. But only bytes that were read can prove damage.
    static func translating(_ error: any Error, path: String, of connection: SQLiteConnection) -> LogStoreError {
        let error = Self.translating(error, path: path)
        return [.corrupt, .notALog].contains(error.code) && connection.hasFileError ? .unreadable(path) : error
    }

    /// Converts any error to a `LogStoreError`. Most of these errors come from SQLite.
    static func translating(_ error: any Error, path: String) -> LogStoreError {
        if let error = error as? LogStoreError { return error }
        guard let error = error as? SQLiteError else {
            return .corrupt(path, "a stored value cannot be read", cause: error)
        }
        switch error.code {
        case SQLITE_FULL:
            return LogStoreError(
                .diskFull,
                "the disk with the log \(path) is full: free some space, and the controller continues by itself",
                cause: error
            )
        case SQLITE_BUSY, SQLITE_LOCKED:
            return LogStoreError(
                .inUse,
                "another process uses the log \(path): stop the other controller first",
                cause: error
            )
        case SQLITE_PERM, SQLITE_READONLY, SQLITE_CANTOPEN, SQLITE_AUTH: return .permission(path, cause: error)
        case SQLITE_NOTADB: return .notALog(path, cause: error)
        case SQLITE_CORRUPT: return .corrupt(path, "SQLite reports that it is malformed", cause: error)
        case SQLITE_ERROR, SQLITE_MISMATCH, SQLITE_CONSTRAINT, SQLITE_SCHEMA, SQLITE_FORMAT:
            // Our SQL statements are valid for the tables that `LogDatabase` creates. So if SQLite rejects one, the
            // file has different tables.
            return .corrupt(path, "its tables are not as they were created", cause: error)
        case SQLITE_MISUSE: return LogStoreError(.closed, "the log \(path) is closed", cause: error)
        default: return .unreadable(path, cause: error)
        }
    }
}
