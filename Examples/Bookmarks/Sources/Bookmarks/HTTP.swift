import DependencyEngine
import EngineAgent
import GRDB
import HTTPTypes
import Hummingbird
import Logging
import NIOCore
import ServiceLifecycle

extension Input where Self == Resource<Int> {
    /// The HTTP server. A manifold that needs it receives the port of the server.
    static var http: Self { .init("http") }
}

extension Manifold {
    /// The HTTP server. It waits for the database at its start, keeps its port open while the database restarts, and stops before it.
    static func http(_ settings: Setting<Configuration.HTTP>) -> Manifold {
        .service(.http, needs: settings, .database.after) { settings, database in
            HTTPServer(settings, makeRouter(database))
        } provides: {
            $0.port.current
        }
        .readiness(.signalled(within: .seconds(30)))
    }
}

/// A Hummingbird application and its port. The application writes to the logger of its worker.
struct HTTPServer: Service {
    /// The port of the server, or 0 until the port is bound.
    let port: Watched<Int>
    private let application: any Service

    init(_ settings: Configuration.HTTP, _ router: Router<BasicRequestContext>) {
        let (port, setter) = Watched.make(0)
        self.port = port
        self.application = Application(
            router: router,
            configuration: ApplicationConfiguration(address: .hostname(settings.host, port: Int(settings.port))),
            onServerRunning: { channel in
                setter.set(channel.localAddress?.port ?? 0)
                WorkerContext.current?.ready()
            },
            logger: Logger.current
        )
    }

    func run() async throws {
        try await self.application.run()
    }
}

extension Bookmark: ResponseEncodable {}

func makeRouter(_ database: Deferred<BookmarkStore>) -> Router<BasicRequestContext> {
    let router = Router()
    router.get("bookmarks") { _, _ in
        try await database.use { try await $0.all() }
    }
    router.post("bookmarks") { request, context in
        let bookmark = try await request.decode(as: Bookmark.self, context: context)
        return EditedResponse(status: .created, response: try await database.use { try await $0.add(bookmark) })
    }
    router.get("events") { _, _ in
        Response(status: .ok, headers: [.contentType: "text/event-stream"], body: counts(in: database))
    }
    return router
}

extension Deferred<BookmarkStore> {
    /// Calls `body` with the current database. During a restart of the database, waits for the next one.
    func use<Result>(_ body: (BookmarkStore) async throws -> Result) async throws -> Result {
        while let store = try? await self.value(timeout: .seconds(5)) {
            do {
                return try await body(store)
            } catch DatabaseError.SQLITE_MISUSE where self.current?.queue !== store.queue {
                // The database was closed before the statement began, so it is safe to try again.
            }
        }
        throw HTTPError(.serviceUnavailable)
    }
}

/// Sends the number of bookmarks once a second, until the server stops.
func counts(in database: Deferred<BookmarkStore>) -> ResponseBody {
    ResponseBody { writer in
        let ticks = AsyncStream { try? await Task.sleep(for: .seconds(1)) }
        for await _ in ticks.cancelOnGracefulShutdown() {
            let count = try await database.use { try await $0.all().count }
            try await writer.write(ByteBuffer(string: "data: \(count)\n\n"))
        }
        try await writer.finish(nil)
    }
}
