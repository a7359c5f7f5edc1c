import HoldfastCSQLite
package import HoldfastConsensus
import HoldfastUtilities
import Synchronization

/// A Raft log in a SQLite file.
///
/// Each method returns when its change is on the disk, so it can block for a long time. Use the store on a separate
/// thread. Calls from several threads are safe and wait for each other.
package final class SQLiteLogStore: LogStore, @unchecked Sendable {
    package let path: String
    // The lock guards the connection, which is the only property that is not `Sendable`.
    private let connection: Locked<SQLiteConnection>
    private let isInUse = Atomic(false)
    /// The file that counts the log's transactions, to detect lost data. `nil` while a new log is being created.
    private let commits: CommitCountFile?

    private init(path: String, clusterID: String, serverID: ServerID, isNew: Bool) throws {
        let connection = try SQLiteConnection(path: path)
        let database = LogDatabase(database: connection, path: path)
        do {
            try Self.configure(connection, serverID: serverID, isNew: isNew)
            self.commits = isNew ? nil : try Self.verify(database, clusterID: clusterID, serverID: serverID)
        } catch {
            throw LogStoreError.translating(error, path: path, of: connection)
        }
        self.path = path
        self.connection = Locked(connection)
    }

    private static func configure(_ connection: SQLiteConnection, serverID: ServerID, isNew: Bool) throws {
        // Do not allow other processes to read or write the log. SQLite then also needs no file for shared memory.
        try connection.execute("PRAGMA locking_mode = EXCLUSIVE")
        // Use pages of 1 KiB, as a compromise. Larger pages would wear out the disk, because each commit writes at
        // least two whole pages: one for the log entry and one for the count of commits. Smaller pages would need more
        // system calls for large entries.
        if isNew { try connection.execute("PRAGMA page_size = 1024; PRAGMA journal_mode = WAL") }
        try connection.execute("PRAGMA synchronous = FULL")
        // By default, Debian's SQLite overwrites deleted entries and snapshots with zeros, which doubles the writes.
        // Avoid that.
        try connection.execute("PRAGMA secure_delete = FAST")
        // SQLite first writes changes to a separate file, the write-ahead log (WAL). Later it copies them to the
        // database, which is called a checkpoint. After a checkpoint, SQLite overwrites the WAL, which takes half as
        // long as appending to it. To reach this faster mode soon after opening the log, make a checkpoint after 3 to 4
        // MB of changes. Keep up to 64 MB of the WAL for reuse.
        //
        // Writes wait during a checkpoint. So `checkpointBytes` depends on the id of the controller. The controllers
        // then make their checkpoints at different times, and a majority can usually still write.
        let checkpointBytes: UInt64 = (4 << 20) - serverID.rawValue % 7 * (208 << 10)
        let pageSize = try connection.fetchNumber("PRAGMA page_size") ?? 4_096
        try connection.execute(
            "PRAGMA wal_autocheckpoint = \(checkpointBytes / pageSize); PRAGMA journal_size_limit = 67108864"
        )
    }

    /// Checks an existing log, and opens the file that counts its transactions.
    private static func verify(_ log: LogDatabase, clusterID: String, serverID: ServerID) throws -> CommitCountFile {
        try log.verify(clusterID: clusterID, serverID: serverID)
        let commits = try CommitCountFile(of: log.path)
        try log.verify(commits: commits.initialCount)
        try log.database.execute("PRAGMA journal_mode = WAL")
        return commits
    }

    /// Creates the log of one controller of a new cluster; see `DurableState.bootstrap`. Without a configuration, the
    /// log is empty, for a controller that joins a cluster.
    ///
    /// The file has a temporary name until it is complete and on the disk. So a crash never leaves an incomplete log at
    /// `path`.
    package static func create(
        path: String,
        clusterID: String,
        serverID: ServerID,
        configuration: ClusterConfiguration?,
        machineState: [UInt8]? = nil
    ) throws(LogStoreError) {
        try LogFile.requireDirectory(of: path)
        guard !LogFile.exists(path) else {
            throw LogStoreError(
                .alreadyExists,
                "there already is a log at \(path): bootstrap into an empty data directory"
            )
        }
        let unfinished = path + ".new"
        do {
            try LogFile.remove(unfinished)
            try LogFile.remove(CommitCountFile.path(of: path))
            try CommitCountFile.create(of: path)
            let store = try SQLiteLogStore(path: unfinished, clusterID: clusterID, serverID: serverID, isNew: true)
            try store.inTransaction { database throws in
                let start = configuration.map { DurableState.bootstrap($0, machineState: machineState) } ?? .empty
                try database.bootstrap(clusterID: clusterID, serverID: serverID, start: start)
            }
            try store.close()
            try LogFile.publish(unfinished, as: path)
        } catch {
            throw .translating(error, path: path)
        }
    }

    /// Opens the log of a controller. If the log has lost data, or belongs to another controller or cluster, throws
    /// and does not change it.
    package static func open(
        path: String,
        clusterID: String,
        serverID: ServerID
    ) throws(LogStoreError) -> SQLiteLogStore {
        try LogFile.requireDirectory(of: path)
        try LogFile.requireReadableAndWritable(path)
        // Reject an empty file before SQLite opens it, because SQLite would delete its write-ahead log.
        guard !LogFile.isEmpty(path) else { throw .notALog(path) }
        do {
            return try SQLiteLogStore(path: path, clusterID: clusterID, serverID: serverID, isNew: false)
        } catch {
            throw .translating(error, path: path)
        }
    }

    /// Records that a controller begins to use this file; see `LogOrigin`. Throws if the file was overwritten with an
    /// older copy, or was used with another model.
    package func beginUse(model: String) throws(LogStoreError) {
        try self.countUse(model: model)
        self.isInUse.store(true, ordering: .relaxed)
    }

    private func countUse(model: String? = nil) throws(LogStoreError) {
        let expected = try LogOrigin.load(of: self.path)?.uses ?? 0
        var uses: UInt64 = 0
        try self.inTransaction { database throws in
            if let model { try database.require(model: model) }
            uses = try database.countUse(after: expected)
        }
        // Saving the new `LogOrigin` can fail, for example on a full disk. Ignore that if an earlier origin exists,
        // because it stays valid. Without an earlier origin, `expected` is 0.
        do { try LogOrigin.save(of: self.path, uses: uses) } catch { if expected == 0 { throw error } }
    }

    /// Closes the file. Later calls throw, except for `close`.
    package func close() throws(LogStoreError) {
        // Increase the log's use counter on closing too. A copy that was made while the controller was running then has
        // a lower count, and is recognized as outdated.
        if self.isInUse.exchange(false, ordering: .relaxed) { try? self.countUse() }
        self.commits?.flush()
        try self.perform { try $0.database.close() }
    }

    /// Reads the stored state. Throws if it is damaged, for example if a checksum is wrong or an entry is missing.
    package func load() throws(LogStoreError) -> DurableState { try self.load(keeping: .max) }

    /// Does the same as `load()`, but keeps at most `bytes` of the entries' commands in memory. Older commands stay on
    /// the disk.
    package func load(keeping bytes: Int) throws(LogStoreError) -> DurableState {
        try self.perform { database throws in try database.load(keeping: bytes) }
    }

    package func loadSnapshot() throws(LogStoreError) -> Snapshot? {
        try self.perform { database throws in try database.loadSnapshot() }
    }

    package func loadEntries(_ indexes: Range<LogIndex>) throws(LogStoreError) -> [Entry] {
        try self.perform { database throws in try database.loadEntries(indexes).entries }
    }

    package func saveTermAndVote(_ term: Term, _ votedFor: ServerID?) throws(LogStoreError) {
        try self.inTransaction(isVote: true) { database throws in try database.save(term: term, vote: votedFor) }
    }

    package func write(_ writes: [LogWrite]) throws(LogStoreError) {
        try self.inTransaction { database throws in for write in writes { try database.write(write) } }
    }

    /// Runs `body` in a transaction, commits it, and increases the count of transactions. Tries once more if the disk
    /// is full.
    private func inTransaction(isVote: Bool = false, _ body: (LogDatabase) throws -> Void) throws(LogStoreError) {
        try self.perform { database throws in
            var count: UInt64 = 0
            func change() throws {
                try body(database)
                count = try database.countCommit()
            }
            do { try database.database.inTransaction(change) } catch let error as SQLiteError
                where error.code == SQLITE_FULL
            {
                // The disk is full, so make a checkpoint and try again. SQLite normally appends each change to its
                // write-ahead log, which needs new disk space. After a checkpoint, SQLite overwrites that file from its
                // beginning, which needs none.
                try database.database.execute("PRAGMA wal_checkpoint(RESTART)")
                try database.database.inTransaction(change)
            }
            try self.commits?.record(count, isUrgent: isVote)
        }
    }

    private func perform<Value: Sendable>(_ body: (LogDatabase) throws -> Value) throws(LogStoreError) -> Value {
        try self.connection.withLock { connection throws(LogStoreError) in
            do { return try body(LogDatabase(database: connection, path: self.path)) } catch {
                throw .translating(error, path: self.path, of: connection)
            }
        }
    }
}
