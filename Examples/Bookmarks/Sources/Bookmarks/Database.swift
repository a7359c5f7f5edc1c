import DependencyEngine
import EngineAgent
import GRDB

struct Bookmark: Codable, Sendable, Equatable, FetchableRecord, MutablePersistableRecord {
    static let databaseTableName = "bookmark"

    var id: Int64?
    var url: String
    var title: String

    mutating func didInsert(_ inserted: InsertionSuccess) {
        self.id = inserted.rowID
    }
}

/// Reads and changes the bookmarks in the database.
struct BookmarkStore: Sendable {
    let queue: DatabaseQueue

    /// Creates the table for the bookmarks if it does not exist yet.
    static func migrate(_ queue: DatabaseQueue) async throws {
        try await queue.write { database in
            try database.create(table: Bookmark.databaseTableName, ifNotExists: true) { table in
                table.autoIncrementedPrimaryKey("id")
                table.column("url", .text).notNull()
                table.column("title", .text).notNull()
            }
        }
    }

    func all() async throws -> [Bookmark] {
        try await self.queue.read { try Bookmark.order(Column("id")).fetchAll($0) }
    }

    func add(_ bookmark: Bookmark) async throws -> Bookmark {
        try await self.queue.write { try bookmark.inserted($0) }
    }

    /// If several bookmarks have the same URL, deletes all of them except the oldest. Returns the number of deleted
    /// bookmarks.
    func removeDuplicates() async throws -> Int {
        try await self.queue.write { database in
            try database.execute(
                sql: "DELETE FROM bookmark WHERE id NOT IN (SELECT min(id) FROM bookmark GROUP BY url)"
            )
            return database.changesCount
        }
    }
}

extension Input where Self == Resource<DatabaseQueue> {
    static var database: Self { .init("database") }
}

extension Input where Self == Resource<BookmarkStore> {
    /// The database after its migration.
    static var store: Self { .init("store") }
}

extension Manifold {
    /// Opens a database. It is closed after all manifolds and requests that use it have ended.
    static func database(at path: String, _ settings: Setting<Configuration.Database>) -> Manifold {
        .scoped(.database, needs: settings) { settings, provide in
            var configuration = GRDB.Configuration()
            configuration.busyMode = .timeout(settings.busySeconds)
            let queue = try DatabaseQueue(path: path, configuration: configuration)
            await provide(queue)
            try queue.close()
        }
    }
}
