import CSQLite
package import Consensus
import Synchronization
import Utilities

/// A Raft log in a SQLite file.
///
/// Each method returns when its change is on the disk, so it can block for a long time. Use the store on a separate
/// thread. Calls from several threads are safe and wait for each other.
package final class SQLiteLogStore: LogStore, @unchecked Sendable {
    package let path: String
    // The lock guards the connection, which is the only property that is not `Sendable`.
    private let connection: Locked<SQLiteConnection>
    private let isInUse = Atomic(false)
    /// The index after the last entry, or 0 if the latest write was not a successful append.
    private let nextIndex = Atomic<LogIndex>(0)

    private init(path: String, serverID: ServerID, isNew: Bool) throws {
        let connection = try SQLiteConnection(path: path)
        // Do not allow other processes to read or write the log. SQLite then also needs no file for shared memory.
        try connection.execute("PRAGMA locking_mode = EXCLUSIVE")
        // Each commit writes at least one page, so larger pages would delay single claims. With smaller ones, large entries
        // would need more system calls.
        if isNew { try connection.execute("PRAGMA page_size = 8192; PRAGMA journal_mode = WAL") }
        try connection.execute("PRAGMA synchronous = FULL")
        // By default, Debian's SQLite overwrites deleted entries and snapshots with zeros, so each is written twice.
        try connection.execute("PRAGMA secure_delete = FAST")
        // SQLite first writes changes to a separate file, the WAL. Later it copies them to the database, which is called a checkpoint.
        // After that, SQLite overwrites the WAL, which takes half as long as appending to it. Make a checkpoint after 3 to 4 MB of changes,
        // so that this happens soon after a start. Keep up to 64 MB of the WAL for reuse.
        //
        // Writes wait during a checkpoint. The limit depends on the id of the controller, so that the controllers make their
        // checkpoints at different times, and a majority can usually still write.
        let checkpointBytes: UInt64 = (4 << 20) - serverID.rawValue % 7 * (208 << 10)
        let pageSize = try connection.fetchNumber("PRAGMA page_size") ?? 4_096
        try connection.execute(
            "PRAGMA wal_autocheckpoint = \(checkpointBytes / pageSize); PRAGMA journal_size_limit = 67108864"
        )
        self.path = path
        self.connection = Locked(connection)
    }

    /// Creates the log of one controller of a new cluster; see `DurableState.bootstrap`. Without a configuration, the log is
    /// empty, for a controller that joins a cluster.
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
            let store = try SQLiteLogStore(path: unfinished, serverID: serverID, isNew: true)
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

    /// Opens the log of a controller. If the log belongs to another controller or cluster, throws and does not change
    /// it.
    package static func open(
        path: String,
        clusterID: String,
        serverID: ServerID
    ) throws(LogStoreError) -> SQLiteLogStore {
        try LogFile.requireDirectory(of: path)
        try LogFile.requireReadableAndWritable(path)
        do {
            let store = try SQLiteLogStore(path: path, serverID: serverID, isNew: false)
            try store.perform { database throws in
                try database.verify(clusterID: clusterID, serverID: serverID)
                try database.database.execute("PRAGMA journal_mode = WAL")
            }
            return store
        } catch {
            throw .translating(error, path: path)
        }
    }

    /// Records that a controller begins to use this file; see `LogOrigin`. Throws if the file was overwritten with an older copy.
    package func beginUse() throws(LogStoreError) {
        try self.countUse()
        self.isInUse.store(true, ordering: .relaxed)
    }

    private func countUse() throws(LogStoreError) {
        let expected = try LogOrigin.load(of: self.path)?.uses ?? 0
        var uses: UInt64 = 0
        try self.inTransaction { database throws in uses = try database.countUse(after: expected) }
        // On a full disk, the previous origin stays valid.
        do { try LogOrigin.save(of: self.path, uses: uses) } catch { if expected == 0 { throw error } }
    }

    /// Closes the file. Later calls throw, except for `close`.
    package func close() throws(LogStoreError) {
        // After this, a copy that was made while the controller was running is recognized as older.
        if self.isInUse.exchange(false, ordering: .relaxed) { try? self.countUse() }
        try self.perform { try $0.database.close() }
    }

    /// Reads the stored state. Throws if it is damaged, for example if a checksum is wrong or an entry is missing.
    package func load() throws(LogStoreError) -> DurableState {
        try self.perform { database throws in try database.load() }
    }

    package func loadSnapshot() throws(LogStoreError) -> Snapshot? {
        try self.perform { database throws in try database.loadSnapshot() }
    }

    package func loadEntries(_ indexes: Range<LogIndex>) throws(LogStoreError) -> [Entry] {
        try self.perform { database throws in try database.loadEntries(indexes).entries }
    }

    package func saveTermAndVote(_ term: Term, _ votedFor: ServerID?) throws(LogStoreError) {
        try self.inTransaction { database throws in try database.save(term: term, vote: votedFor) }
    }

    package func write(_ writes: [LogWrite]) throws(LogStoreError) {
        try self.change { database throws in
            let next = self.nextIndex.exchange(0, ordering: .relaxed)
            if writes.count == 1, case .append(next, let entries) = writes[0], entries.count == 1, next > 0 {
                // This is the usual write. It needs no checks, and a single statement needs no explicit transaction.
                try database.insert(entries, at: next)
            } else {
                try database.database.inTransaction { for write in writes { try database.write(write) } }
            }
            guard case .append(let index, let entries) = writes.last else { return }
            self.nextIndex.store(index + LogIndex(entries.count), ordering: .relaxed)
        }
    }

    private func inTransaction(_ body: (LogDatabase) throws -> Void) throws(LogStoreError) {
        try self.change { database throws in try database.database.inTransaction { try body(database) } }
    }

    /// Calls `body`, and calls it once more if the disk is full.
    private func change(_ body: (LogDatabase) throws -> Void) throws(LogStoreError) {
        try self.perform { database throws in
            do { try body(database) } catch let error as SQLiteError where error.code == SQLITE_FULL {
                // Each change needs new space at the end of the WAL, until a checkpoint lets SQLite reuse that file.
                try database.database.execute("PRAGMA wal_checkpoint(RESTART)")
                try body(database)
            }
        }
    }

    private func perform<Value: Sendable>(_ body: (LogDatabase) throws -> Value) throws(LogStoreError) -> Value {
        do {
            return try self.connection.withLock { try body(LogDatabase(database: $0, path: self.path)) }
        } catch {
            throw .translating(error, path: self.path)
        }
    }
}
