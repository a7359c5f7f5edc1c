package import HoldfastConsensus

/// The parts of a damaged log that can still be read.
package struct LogRemains {
    /// The search for further entries ends after this many unreadable ones in a row.
    private static let longestGap: LogIndex = 10_000

    package let model: String?
    package let snapshot: Snapshot?
    /// The entries after the snapshot whose checksums match, in order.
    package private(set) var entries: [Entry] = []

    /// Reads a log that no controller uses. Blocks the calling thread.
    package init(path: String) throws {
        let connection = try SQLiteConnection(path: path)
        // With this setting, SQLite also reads a file that is too short or has a damaged schema.
        try connection.execute("PRAGMA writable_schema = ON")
        let log = LogDatabase(database: connection, path: path)
        self.model = try? log.model()
        self.snapshot = try? log.loadSnapshot()
        let first =
            self.snapshot.map { $0.index + 1 } ?? (try? connection.fetchNumber("SELECT min(position) FROM entry"))
        var (index, gap) = (first ?? 1, 0 as LogIndex)
        while gap < Self.longestGap, index < Int64.max {
            let found = (try? log.loadEntries(index..<index + 1).entries) ?? []
            self.entries += found
            (index, gap) = (index + 1, found.isEmpty ? gap + 1 : 0)
        }
    }
}
