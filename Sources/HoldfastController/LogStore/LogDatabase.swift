import HoldfastConsensus

/// The tables of a Raft log in a SQLite database.
///
/// The vote, the snapshot and each log entry are stored with a checksum of their values. The checksum of a log entry
/// includes its index, so an entry with a wrong index is detected.
struct LogDatabase {
    /// The bytes "HFLG", which SQLite stores in the file as its `application_id`. They distinguish our files from
    /// SQLite files of other programs.
    private static let applicationID: UInt64 = 0x4846_4C47
    /// The version of the tables, stored as `user_version`. To change the schema, raise this number and update older
    /// files when they are opened.
    private static let schemaVersion = 2

    /// Creates the tables in an empty file.
    private static let schema = """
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
            checksum INTEGER NOT NULL,
            data BLOB NOT NULL
        ) STRICT;
        CREATE TABLE model (id TEXT NOT NULL) STRICT;
        CREATE TABLE use (only INTEGER PRIMARY KEY CHECK (only = 1), count INTEGER NOT NULL) STRICT;
        CREATE TABLE commits (count INTEGER NOT NULL, last_entry INTEGER, vote INTEGER) STRICT;
        INSERT INTO commits (count) VALUES (0);
        PRAGMA application_id = \(Self.applicationID);
        PRAGMA user_version = \(Self.schemaVersion);
        """

    let database: SQLiteConnection
    let path: String

    private func corrupt(_ what: String) -> LogStoreError { .corrupt(self.path, what) }

    // MARK: Reading

    /// Throws an error if the file is not the log of this controller, if this program does not support its version, or
    /// if the structure of the file is damaged. `load` checks the rows.
    func verify(clusterID: String, serverID: ServerID) throws {
        guard try self.database.fetchNumber("PRAGMA application_id") == Self.applicationID else {
            throw LogStoreError.notALog(self.path)
        }
        let version = try self.database.fetchNumber("PRAGMA user_version") ?? 0
        guard version == Self.schemaVersion else {
            throw LogStoreError(
                .otherSchema,
                "the log \(self.path) has schema \(version), but this release supports only \(Self.schemaVersion): start "
                    + "the release that wrote it"
            )
        }
        // `quick_check` detects damage to the structure of the file, such as missing pages. The checksums of the rows
        // cannot detect such damage.
        let problem = try self.database.fetch("PRAGMA quick_check(1)") { try $0.text(at: 0) }
        guard problem == "ok" else { throw self.corrupt(problem ?? "it cannot be checked") }
        let owner = try self.database.fetch("SELECT cluster, server FROM owner") {
            try ($0.text(at: 0), $0.number(at: 1))
        }
        guard let (cluster, server) = owner else {
            throw self.corrupt("its owner is missing")
        }
        guard cluster == clusterID else {
            throw LogStoreError(
                .otherCluster,
                "the log \(self.path) belongs to cluster \(cluster), not \(clusterID): set data-directory to a directory "
                    + "of this cluster"
            )
        }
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
    func load(keeping bytes: Int) throws -> DurableState {
        let vote = try self.database.fetch("SELECT term, candidate, checksum FROM vote") {
            try ($0.number(at: 0), $0.optionalNumber(at: 1), $0.number(at: 2))
        }
        guard let (term, candidate, checksum) = vote else {
            throw self.corrupt("its term is missing")
        }
        guard checksum == Self.checksum(ofVote: candidate, in: term) else {
            throw self.corrupt("the checksum of its term and vote does not match")
        }
        let snapshot = try self.loadSnapshot()
        let following = (snapshot?.index ?? 0) + 1
        let (first, entries, releasedSizes) = try self.loadEntries(keeping: bytes)
        guard (1...following).contains(first ?? following) else { throw self.corrupt("entry \(following) is missing") }
        var state = DurableState(
            term: term,
            votedFor: candidate.map { ServerID($0) },
            snapshot: snapshot,
            firstIndex: first ?? following,
            entries: entries
        )
        state.releasedSizes = releasedSizes
        return state
    }

    func loadSnapshot() throws -> Snapshot? {
        let sql = "SELECT position, term, configuration_position, configuration, typeof(data), checksum FROM snapshot"
        return try self.database.fetch(sql, self.snapshot)
    }

    private func snapshot(in row: SQLiteConnection.Row) throws -> Snapshot {
        let configuration = try row.bytes(at: 3)
        guard try row.text(at: 4) == "blob" else { throw self.corrupt("its snapshot has no data") }
        var snapshot = Snapshot(
            index: try row.number(at: 0),
            term: try row.number(at: 1),
            configuration: ClusterConfiguration(servers: []),
            configurationIndex: try row.number(at: 2),
            data: try self.database.readBlob(table: "snapshot", column: "data", row: 1)
        )
        guard try row.number(at: 5) == Self.checksum(of: snapshot, configuration) else {
            throw self.corrupt("the checksum of its snapshot does not match")
        }
        snapshot.configuration = try ClusterConfiguration(decoding: configuration)
        return snapshot
    }

    /// Reads the entries with these indexes, or all entries. Keeps only the newest payloads in memory, up to a total
    /// size of `bytes`; see `DurableState.releasedSizes`.
    func loadEntries(_ indexes: Range<LogIndex>? = nil, keeping bytes: Int = .max) throws -> (
        first: LogIndex?, entries: [Entry], releasedSizes: [Int]
    ) {
        var (releasedSizes, keptBytes) = ([Int](), 0)
        var first: LogIndex?
        var entries: [Entry] = []
        let sql =
            "SELECT position, term, kind, payload, checksum FROM entry WHERE position >= ? AND position < ? ORDER BY position"
        let (start, end) = (indexes?.lowerBound ?? UInt64(bitPattern: .min), indexes?.upperBound ?? UInt64(Int64.max))
        try self.database.run(sql, [.number(start), .number(end)]) { row in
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
            keptBytes += entry.payload.count
            while keptBytes > bytes {
                let oldest = releasedSizes.count
                releasedSizes.append(entries[oldest].payload.count)
                keptBytes -= entries[oldest].payload.count
                if entries[oldest].kind == .command { entries[oldest].payload = [] }
            }
        }
        return (first, entries, releasedSizes)
    }

    // MARK: Writing

    // The functions below do not begin or commit a transaction. The caller must do this.

    func bootstrap(clusterID: String, serverID: ServerID, start: DurableState) throws {
        try self.database.execute(Self.schema)
        try self.database.run(
            "INSERT INTO owner (only, cluster, server) VALUES (1, ?, ?)",
            [.text(clusterID), .number(serverID.rawValue)]
        )
        try self.save(term: start.term, vote: start.votedFor)
        if let snapshot = start.snapshot { try self.replaceSnapshot(with: snapshot, keepingFrom: nil) }
        try self.append(start.entries, at: start.firstIndex)
    }

    /// Increases the counter of how often the log was opened and closed, and returns the new value. Throws if the
    /// stored value is less than `expected`, which means that the log was replaced by an older copy.
    func countUse(after expected: UInt64) throws -> UInt64 {
        let uses = try self.database.fetchNumber("SELECT count FROM use") ?? 0
        guard uses >= expected, uses < Int64.max else {
            throw LogStoreError(
                .copied,
                "the log \(self.path) was overwritten with an older copy: \(damagedControllerRemedy)"
            )
        }
        try self.database.run("INSERT OR REPLACE INTO use (only, count) VALUES (1, ?)", [.number(uses + 1)])
        return uses + 1
    }

    func save(term: Term, vote: ServerID?) throws {
        try self.database.run(
            "INSERT OR REPLACE INTO vote (only, term, candidate, checksum) VALUES (1, ?, ?, ?)",
            [.number(term), .number(vote?.rawValue), .number(Self.checksum(ofVote: vote?.rawValue, in: term))]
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
        let next = try self.database.fetchNumber("SELECT max(position) FROM entry").map { $0 + 1 } ?? snapshot + 1
        guard start <= next, start > snapshot else {
            throw LogStoreError(.invalidWrite, "entries at \(start) do not fit a log whose next index is \(next)")
        }
        if start < next { try self.database.run("DELETE FROM entry WHERE position >= ?", [.number(start)]) }
        try self.insert(entries, at: start)
    }

    /// Adds entries. The caller must have checked that `start` is the index after the last entry.
    private func insert(_ entries: [Entry], at start: LogIndex) throws {
        for (index, entry) in zip(start..., entries) {
            try self.database.run(
                "INSERT INTO entry (position, term, kind, payload, checksum) VALUES (?, ?, ?, ?, ?)",
                [
                    .number(index), .number(entry.term), .number(UInt64(entry.kind.rawValue)), .bytes(entry.payload),
                    .number(Self.checksum(of: entry, at: index)),
                ]
            )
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
            try self.database.run("DELETE FROM entry WHERE position < ?", [.number(first)])
        } else {
            try self.database.run("DELETE FROM entry")
        }
        let configuration = snapshot.configuration.encoded()
        try self.database.run(
            """
            INSERT OR REPLACE INTO snapshot
                (only, position, term, configuration_position, configuration, data, checksum)
                VALUES (1, ?, ?, ?, ?, zeroblob(?), ?)
            """,
            [
                .number(snapshot.index), .number(snapshot.term), .number(snapshot.configurationIndex),
                .bytes(configuration),
                .number(UInt64(snapshot.data.count)), .number(Self.checksum(of: snapshot, configuration)),
            ]
        )
        // Write the snapshot's data into the row that was just inserted. Passing the data to the INSERT would make
        // SQLite copy all of it in memory. The separate write avoids the copy only if `data` is the table's last
        // column.
        try self.database.overwriteBlob(table: "snapshot", column: "data", row: 1, with: snapshot.data)
    }

    /// The index of the snapshot, or 0 if there is no snapshot.
    private func snapshotIndex() throws -> LogIndex {
        try self.database.fetchNumber("SELECT position FROM snapshot") ?? 0
    }

    // MARK: Detecting lost data

    /// Increases the stored number of transactions, and returns the new number. Also records where the log ends and the
    /// vote's checksum, so that `verify(commits:)` can detect an incomplete transaction.
    func countCommit() throws -> UInt64 {
        try self.database.run(
            """
            UPDATE commits SET count = count + 1,
                last_entry = (SELECT max(position) FROM entry), vote = (SELECT checksum FROM vote)
            """
        )
        return try self.database.fetchNumber("SELECT count FROM commits") ?? 0
    }

    /// Throws if the log has fewer than `expected` transactions, or lacks a part of the last transaction. See
    /// `CommitCountFile`.
    func verify(commits expected: UInt64) throws {
        let count = try self.database.fetchNumber("SELECT count FROM commits") ?? 0
        guard count >= expected else {
            throw self.corrupt(
                "its last \(expected - count) writes are lost, because it or \(self.path)-wal is incomplete or an older copy"
            )
        }
        let mismatch = """
            SELECT 1 FROM commits
                WHERE last_entry IS NOT (SELECT max(position) FROM entry) OR vote IS NOT (SELECT checksum FROM vote)
            """
        if try self.database.fetchNumber(mismatch) != nil {
            throw self.corrupt("its last entry or vote is lost")
        }
    }

    /// The UUID of the model with which the controller has used this log, or `nil` if none is recorded yet.
    func model() throws -> String? {
        try self.database.fetch("SELECT id FROM model") { try $0.text(at: 0) }
    }

    /// Records the UUID of the model to which the leases in this log belong, or throws if another UUID is recorded. A
    /// controller that used the wrong UUID would see all leases as free.
    func require(model: String) throws {
        guard let stored = try self.model() else {
            return try self.database.run("INSERT INTO model VALUES (?)", [.text(model)])
        }
        guard stored != model else { return }
        throw LogStoreError(
            .corrupt,
            "the log \(self.path) has the model \(stored), but cluster.json has \(model): correct cluster.json, or "
                + damagedControllerRemedy
        )
    }

    // MARK: Checksums

    private static func checksum(ofVote candidate: UInt64?, in term: Term) -> UInt64 {
        crc32(of: [term, candidate == nil ? 0 : 1, candidate ?? 0])
    }

    private static func checksum(of entry: Entry, at index: LogIndex) -> UInt64 {
        crc32(of: [index, entry.term, UInt64(entry.kind.rawValue)], [entry.payload])
    }

    private static func checksum(of snapshot: Snapshot, _ configuration: [UInt8]) -> UInt64 {
        crc32(
            of: [snapshot.index, snapshot.term, snapshot.configurationIndex, UInt64(configuration.count)],
            [configuration, snapshot.data]
        )
    }
}
