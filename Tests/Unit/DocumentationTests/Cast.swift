import DependencyEngine
import ServiceLifecycle

// Types that are used by the code examples in the engine's documentation.

/// The settings of an application.
struct Settings: Codable, Sendable, Equatable {
    struct HTTP: Codable, Sendable, Equatable {
        var port = 8080
    }

    struct Mail: Codable, Sendable, Equatable {
        var sender = "info@example.org"
    }

    var http = HTTP()
    var mail = Mail()
}

extension Input where Self == Resource<Settings> {
    static var settings: Self { .init("settings") }
}

extension Manifold {
    static var settings: Manifold { .constant(.settings, Settings()) }
}

/// A database that can be opened and closed.
actor Database {
    private(set) var isOpen = true
    private(set) var isMigrated = false
    /// How often the expired sessions were deleted.
    private(set) var deletionCount = 0

    static func open() async throws -> Database { Database() }

    func ping() throws {
        if !self.isOpen { throw Unreachable() }
    }

    func migrate() throws {
        try self.ping()
        self.isMigrated = true
    }

    func readPrices() throws -> PriceList {
        try self.ping()
        return PriceList()
    }

    func deleteExpiredSessions() throws {
        try self.ping()
        self.deletionCount += 1
    }

    func close() { self.isOpen = false }
}

/// The price of each product, in cents.
struct PriceList: Sendable {
    var cents: [String: Int] = [:]
}

struct Unreachable: Error, CustomStringConvertible {
    var description: String { "unreachable" }
}

extension Input where Self == Resource<Database> {
    static var database: Self { .init("database") }
}

/// An HTTP server that runs until a graceful shutdown.
struct WebServer: Service {
    var port: Int
    var database: Database
    /// Called when the port is bound.
    var onServerRunning: @Sendable () -> Void

    func run() async throws {
        self.onServerRunning()
        try await gracefulShutdown()
    }
}

/// A worker that does nothing until the engine stops it.
struct Idle: Worker {
    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}
