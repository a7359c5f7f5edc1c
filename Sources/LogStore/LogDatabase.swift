import Checksum
import Consensus
import FoundationEssentials
import GRDB

/// The tables of a Raft log in a SQLite database.
///
/// The vote, the snapshot and each log entry are stored with a checksum of their values. The checksum of a log entry
/// includes its index, so an entry with a wrong index is detected.
struct LogDatabase {
    /// The bytes "HFLG", which SQLite stores in the file as its `application_id`. They distinguish our files from
    /// SQLite files of other programs.
    private static let applicationID = 0x4846_4C47
    /// The version of the tables, stored as `user_version`. To change the schema, raise this number and add a migration
    /// that also sets `user_version`.
    private static let schemaVersion = 1

    /// Creates the tables in an empty file, or updates the tables of an older version.
    static var migrator: DatabaseMigrator {
        var migrator = DatabaseMigrator()
        migrator.registerMigration("1") { database in
            try database.execute(
                sql: """
                    CREATE TABLE owner (
                        only INTEGER PRIMARY KEY CHECK (only = 1),
                        cluster TEXT NOT NULL,
                        server INTEGER NOT NULL
                    ) STRICT;
                    CREATE TABLE vote (
                        only INTEGER PRIMARY KEY CHECK (only = 1),
                        term INTEGER NOT NULL,
                        candidate INTEGER,
                        checksum INTEGER NOT NULL
                    ) STRICT;
                    CREATE TABLE entry (
                        position INTEGER PRIMARY KEY,
                        term INTEGER NOT NULL,
                        kind INTEGER NOT NULL,
                        payload BLOB NOT NULL,
                        checksum INTEGER NOT NULL
                    ) STRICT;
                    CREATE TABLE snapshot (
                        only INTEGER PRIMARY KEY CHECK (only = 1),
                        position INTEGER NOT NULL,
                        term INTEGER NOT NULL,
                        configuration BLOB NOT NULL,
                        configuration_position INTEGER NOT NULL,
                        data BLOB NOT NULL,
                        checksum INTEGER NOT NULL
                    ) STRICT;
                    PRAGMA application_id = \(Self.applicationID);
                    PRAGMA user_version = 1;
                    """
            )
        }
        return migrator
    }

    let database: Database
    let path: String

    private func corrupt(_ what: String) -> LogStoreError { .corrupt(self.path, what) }

    // MARK: Reading

    /// Throws an error if the file is not the log of this controller, if this program does not support its version, or
    /// if the structure of the file is damaged. `load` checks the rows.
    func verify(clusterID: String, serverID: ServerID) throws {
        guard try Int.fetchOne(self.database, sql: "PRAGMA application_id") == Self.applicationID else {
            throw LogStoreError.notALog(self.path)
        }
        let version = try Int.fetchOne(self.database, sql: "PRAGMA user_version") ?? 0
        guard version <= Self.schemaVersion else {
            throw LogStoreError(
                .newerSchema,
                "the log \(self.path) has schema \(version), but this version only supports \(Self.schemaVersion): start "
                    + "the newer version again"
            )
        }
        // `quick_check` detects damage to the structure of the file, such as missing pages. The checksums of the rows
        // cannot detect that.
        let problem = try String.fetchOne(self.database, sql: "PRAGMA quick_check(1)")
        guard problem == "ok" else { throw self.corrupt(problem ?? "it cannot be checked") }
        guard let owner = try Row.fetchOne(self.database, sql: "SELECT cluster, server FROM owner") else {
            throw self.corrupt("its owner is missing")
        }
        let cluster = try owner.value(String.self, at: 0)
        guard cluster == clusterID else {
            throw LogStoreError(
                .otherCluster,
                "the log \(self.path) belongs to cluster \(cluster), not \(clusterID): set data-directory to a directory "
                    + "of this cluster"
            )
        }
        let server = try owner.number(at: 1)
        guard server == serverID.rawValue else {
            throw LogStoreError(
                .otherServer,
                "the log \(self.path) belongs to controller \(server), not \(serverID): give each controller its own "
                    + "data-directory"
            )
        }
    }

    /// Reads the term, the vote, the snapshot and all entries. Throws if the file is damaged, for example if a checksum
    /// is wrong or an entry is missing.
    func load() throws -> DurableState {
        guard let vote = try Row.fetchOne(self.database, sql: "SELECT term, candidate, checksum FROM vote") else {
            throw self.corrupt("its term is missing")
        }
        let term = try vote.number(at: 0)
        let candidate = try vote.optionalNumber(at: 1)
        guard try vote.number(at: 2) == Self.checksum(ofVote: candidate, in: term) else {
            throw self.corrupt("the checksum of its term and vote does not match")
        }
        let snapshot = try self.loadSnapshot()
        let following = (snapshot?.index ?? 0) + 1
        let (first, entries) = try self.loadEntries()
        guard (1...following).contains(first ?? following) else { throw self.corrupt("entry \(following) is missing") }
        return DurableState(
            term: term,
            votedFor: candidate.map { ServerID($0) },
            snapshot: snapshot,
            firstIndex: first ?? following,
            entries: entries
        )
    }

    private func loadSnapshot() throws -> Snapshot? {
        let sql = "SELECT position, term, configuration_position, configuration, data, checksum FROM snapshot"
        guard let row = try Row.fetchOne(self.database, sql: sql) else { return nil }
        let configuration = try row.bytes(at: 3)
        var snapshot = Snapshot(
            index: try row.number(at: 0),
            term: try row.number(at: 1),
            configuration: ClusterConfiguration(servers: []),
            configurationIndex: try row.number(at: 2),
            data: try row.bytes(at: 4)
        )
        guard try row.number(at: 5) == Self.checksum(of: snapshot, configuration) else {
            throw self.corrupt("the checksum of its snapshot does not match")
        }
        snapshot.configuration = try ClusterConfiguration(decoding: configuration)
        return snapshot
    }

    private func loadEntries() throws -> (first: LogIndex?, entries: [Entry]) {
        var first: LogIndex?
        var entries: [Entry] = []
        let sql = "SELECT position, term, kind, payload, checksum FROM entry ORDER BY position"
        let rows = try Row.fetchCursor(self.database, sql: sql)
        while let row = try rows.next() {
            let index = try row.number(at: 0)
            let expected = first.map { $0 + LogIndex(entries.count) } ?? index
            guard index == expected else { throw self.corrupt("entry \(expected) is missing") }
            first = first ?? index
            guard let kind = Entry.Kind(rawValue: UInt8(clamping: try row.number(at: 2))) else {
                throw self.corrupt("entry \(index) has an unknown kind")
            }
            let entry = Entry(term: try row.number(at: 1), kind: kind, payload: try row.bytes(at: 3))
            guard try row.number(at: 4) == Self.checksum(of: entry, at: index) else {
                throw self.corrupt("the checksum of entry \(index) does not match")
            }
            entries.append(entry)
        }
        return (first, entries)
    }

    // MARK: Writing

    // The functions below do not begin or commit a transaction. The caller must do this.

    func bootstrap(clusterID: String, serverID: ServerID, start: DurableState) throws {
        try self.database.execute(
            sql: "INSERT INTO owner (only, cluster, server) VALUES (1, ?, ?)",
            arguments: [clusterID, Int64(bitPattern: serverID.rawValue)]
        )
        try self.save(term: start.term, vote: start.votedFor)
        if let snapshot = start.snapshot { try self.replaceSnapshot(with: snapshot, keepingFrom: nil) }
        try self.append(start.entries, at: start.firstIndex)
    }

    /// Increases the number of uses, and returns it. Throws if it is less than `expected`. See `LogOrigin.uses`.
    func countUse(after expected: Int64) throws -> Int64 {
        // This table needs no new version of the schema, because older programs can ignore it.
        try self.database.execute(
            sql:
                "CREATE TABLE IF NOT EXISTS use (only INTEGER PRIMARY KEY CHECK (only = 1), count INTEGER NOT NULL) STRICT"
        )
        let uses = try Int64.fetchOne(self.database, sql: "SELECT count FROM use") ?? 0
        guard uses >= expected, uses < .max else {
            throw LogStoreError(
                .copied,
                "the log \(self.path) was overwritten with an older copy: \(damagedControllerRemedy)"
            )
        }
        try self.run("INSERT OR REPLACE INTO use (only, count) VALUES (1, ?)", [uses + 1])
        return uses + 1
    }

    func save(term: Term, vote: ServerID?) throws {
        try self.run(
            "INSERT OR REPLACE INTO vote (only, term, candidate, checksum) VALUES (1, ?, ?, ?)",
            [
                Int64(bitPattern: term), vote.map { Int64(bitPattern: $0.rawValue) },
                Int64(Self.checksum(ofVote: vote?.rawValue, in: term)),
            ]
        )
    }

    func write(_ write: LogWrite) throws {
        switch write {
        case .append(let index, let entries): try self.append(entries, at: index)
        case .install(let snapshot): try self.replaceSnapshot(with: snapshot, keepingFrom: nil)
        case .compact(let snapshot, let first):
            guard first <= snapshot.index + 1 else {
                throw LogStoreError(
                    .invalidWrite,
                    "entries before \(first) would be removed, but the snapshot ends at \(snapshot.index)"
                )
            }
            try self.replaceSnapshot(with: snapshot, keepingFrom: first)
        }
    }

    private func append(_ entries: [Entry], at start: LogIndex) throws {
        let snapshot = try self.snapshotIndex()
        let next = try self.fetchNumber("SELECT max(position) FROM entry").map { $0 + 1 } ?? snapshot + 1
        guard start <= next, start > snapshot else {
            throw LogStoreError(.invalidWrite, "entries at \(start) do not fit a log whose next index is \(next)")
        }
        if start < next { try self.run("DELETE FROM entry WHERE position >= ?", [Int64(bitPattern: start)]) }
        let statement = try self.database.cachedStatement(
            sql: "INSERT INTO entry (position, term, kind, payload, checksum) VALUES (?, ?, ?, ?, ?)"
        )
        for (index, entry) in zip(start..., entries) {
            try statement.execute(arguments: [
                Int64(bitPattern: index), Int64(bitPattern: entry.term), Int64(entry.kind.rawValue),
                Data(entry.payload), Int64(Self.checksum(of: entry, at: index)),
            ])
        }
    }

    /// Replaces the stored snapshot and removes old entries.
    ///
    /// - Parameter first: the index of the first entry to keep, or nil to remove all entries.
    private func replaceSnapshot(with snapshot: Snapshot, keepingFrom first: LogIndex?) throws {
        let old = try self.snapshotIndex()
        guard snapshot.index >= old else {
            throw LogStoreError(
                .invalidWrite,
                "a snapshot at \(snapshot.index) would replace the newer one at \(old)"
            )
        }
        if let first {
            try self.run("DELETE FROM entry WHERE position < ?", [Int64(bitPattern: first)])
        } else {
            try self.run("DELETE FROM entry", [])
        }
        let configuration = snapshot.configuration.encoded()
        try self.run(
            """
            INSERT OR REPLACE INTO snapshot
                (only, position, term, configuration_position, configuration, data, checksum)
            VALUES (1, ?, ?, ?, ?, ?, ?)
            """,
            [
                Int64(bitPattern: snapshot.index), Int64(bitPattern: snapshot.term),
                Int64(bitPattern: snapshot.configurationIndex), Data(configuration), Data(snapshot.data),
                Int64(Self.checksum(of: snapshot, configuration)),
            ]
        )
    }

    /// The index of the snapshot, or 0 if there is no snapshot.
    private func snapshotIndex() throws -> LogIndex { try self.fetchNumber("SELECT position FROM snapshot") ?? 0 }

    private func fetchNumber(_ sql: String) throws -> UInt64? {
        try Int64.fetchOne(try self.database.cachedStatement(sql: sql)).map { UInt64(bitPattern: $0) }
    }

    private func run(_ sql: String, _ arguments: StatementArguments) throws {
        try self.database.cachedStatement(sql: sql).execute(arguments: arguments)
    }

    // MARK: Checksums

    private static func checksum(ofVote candidate: UInt64?, in term: Term) -> UInt64 {
        self.checksum([term, candidate == nil ? 0 : 1, candidate ?? 0])
    }

    private static func checksum(of entry: Entry, at index: LogIndex) -> UInt64 {
        self.checksum([index, entry.term, UInt64(entry.kind.rawValue)], entry.payload)
    }

    private static func checksum(of snapshot: Snapshot, _ configuration: [UInt8]) -> UInt64 {
        self.checksum(
            [snapshot.index, snapshot.term, snapshot.configurationIndex, UInt64(configuration.count)],
            configuration,
            snapshot.data
        )
    }

    private static func checksum(_ numbers: [UInt64], _ data: [UInt8]...) -> UInt64 {
        var checksum = CRC32C()
        for number in numbers { checksum.update(number) }
        for bytes in data { checksum.update(bytes) }
        return UInt64(checksum.value)
    }
}

/// These methods throw if a value has the wrong type, which can happen in a damaged file. GRDB's own methods would end
/// the process.
extension Row {
    func value<Value: DatabaseValueConvertible>(_ type: Value.Type, at column: Int) throws -> Value {
        guard let value = Value.fromDatabaseValue(self[column]) else {
            throw DatabaseError(resultCode: .SQLITE_MISMATCH, message: "column \(column) has a value of the wrong type")
        }
        return value
    }

    /// Reads an unsigned number. SQLite has only signed numbers, so the file contains the signed number with the same
    /// bits.
    func number(at column: Int) throws -> UInt64 { UInt64(bitPattern: try self.value(Int64.self, at: column)) }

    func optionalNumber(at column: Int) throws -> UInt64? {
        (self[column] as DatabaseValue).isNull ? nil : try self.number(at: column)
    }

    func bytes(at column: Int) throws -> [UInt8] { [UInt8](try self.value(Data.self, at: column)) }
}
