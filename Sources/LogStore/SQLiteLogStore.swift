package import Consensus
import GRDB
import Synchronization

/// A Raft log in a SQLite file.
///
/// Each method returns when its change is on the disk, so it can block for a long time. Use the store on a separate
/// thread. Calls from several threads are safe and wait for each other.
package final class SQLiteLogStore: LogStore {
    package let path: String
    private let queue: DatabaseQueue
    private let isInUse = Atomic(false)

    private init(path: String, queue: DatabaseQueue) {
        self.path = path
        self.queue = queue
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
            let queue = try DatabaseQueue(path: unfinished, configuration: Self.settings(isNew: true))
            let store = SQLiteLogStore(path: unfinished, queue: queue)
            try LogDatabase.migrator.migrate(queue)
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
            let queue = try DatabaseQueue(path: path, configuration: Self.settings(isNew: false))
            let store = SQLiteLogStore(path: path, queue: queue)
            do {
                try store.perform { database throws in
                    try database.verify(clusterID: clusterID, serverID: serverID)
                }
                try LogDatabase.migrator.migrate(queue)
                try queue.writeWithoutTransaction { try $0.execute(sql: "PRAGMA journal_mode = WAL") }
            } catch {
                try? store.close()
                throw error
            }
            return store
        } catch {
            throw .translating(error, path: path)
        }
    }

    private static func settings(isNew: Bool) -> Configuration {
        var settings = Configuration()
        settings.label = "raft-log"
        settings.foreignKeysEnabled = false
        settings.busyMode = .immediateError
        settings.prepareDatabase { database in
            // Do not allow other processes to read or write the log. SQLite then also needs no file for shared memory.
            try database.execute(sql: "PRAGMA locking_mode = EXCLUSIVE")
            // Under load, entries have 100 kB and more. With pages of 16 kB instead of SQLite's default of 4 kB,
            // writing them needs only a quarter of the system calls.
            if isNew { try database.execute(sql: "PRAGMA page_size = 16384; PRAGMA journal_mode = WAL") }
            try database.execute(sql: "PRAGMA synchronous = FULL")
            // SQLite first writes changes to a separate file, the WAL. Later it copies them to the database, which is
            // called a checkpoint. Wait for 16 MB of changes before each checkpoint, so that checkpoints are rare. Keep
            // up to 64 MB of the WAL file for reuse.
            let pageSize = try Int.fetchOne(database, sql: "PRAGMA page_size") ?? 4_096
            try database.execute(sql: "PRAGMA wal_autocheckpoint = \((16 << 20) / pageSize)")
            try database.execute(sql: "PRAGMA journal_size_limit = 67108864")
        }
        return settings
    }

    /// Records that a controller begins to use this file; see `LogOrigin`. Throws if the file was overwritten with an older copy.
    package func beginUse() throws(LogStoreError) {
        try self.countUse()
        self.isInUse.store(true, ordering: .relaxed)
    }

    private func countUse() throws(LogStoreError) {
        let expected = try LogOrigin.load(of: self.path)?.uses ?? 0
        var uses: Int64 = 0
        try self.inTransaction { database throws in uses = try database.countUse(after: expected) }
        // On a full disk, the previous origin stays valid.
        do { try LogOrigin.save(of: self.path, uses: uses) } catch { if expected == 0 { throw error } }
    }

    /// Closes the file. Later calls throw, except for `close`.
    package func close() throws(LogStoreError) {
        // After this, a copy that was made while the controller was running is recognized as older.
        if self.isInUse.exchange(false, ordering: .relaxed) { try? self.countUse() }
        do {
            try self.queue.close()
        } catch {
            throw .translating(error, path: self.path)
        }
    }

    /// Reads the stored state. Throws if it is damaged, for example if a checksum is wrong or an entry is missing.
    package func load() throws(LogStoreError) -> DurableState {
        try self.perform { database throws in try database.load() }
    }

    package func saveTermAndVote(_ term: Term, _ votedFor: ServerID?) throws(LogStoreError) {
        try self.inTransaction { database throws in try database.save(term: term, vote: votedFor) }
    }

    package func write(_ writes: [LogWrite]) throws(LogStoreError) {
        try self.inTransaction { database throws in
            for write in writes { try database.write(write) }
        }
    }

    private func inTransaction(_ body: (LogDatabase) throws -> Void) throws(LogStoreError) {
        try self.perform { database throws in
            func run() throws {
                try database.database.inTransaction(.immediate) {
                    try body(database)
                    return .commit
                }
            }
            do { try run() } catch DatabaseError.SQLITE_FULL {
                // Each change needs new space at the end of the WAL, until a checkpoint lets SQLite reuse that file.
                try database.database.checkpoint(.restart)
                try run()
            }
        }
    }

    private func perform<Value>(_ body: (LogDatabase) throws -> Value) throws(LogStoreError) -> Value {
        do {
            return try self.queue.writeWithoutTransaction { try body(LogDatabase(database: $0, path: self.path)) }
        } catch {
            throw .translating(error, path: self.path)
        }
    }
}
