import DependencyEngine
import EngineAgent
import Hummingbird
import Logging
import NIOCore
import ServiceLifecycle

extension Input where Self == Resource<Int> {
    /// The HTTP server. A manifold that needs it receives the port of the server.
    static var http: Self { .init("http") }
}

extension Manifold {
    /// The HTTP server, which is ready when its port is bound. The first closure creates a new server for each start.
    static func http(_ settings: Setting<Configuration.HTTP>) -> Manifold {
        .service(.http, needs: settings, .database) { settings, store in
            HTTPServer(settings, makeRouter(store))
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

func makeRouter(_ store: BookmarkStore) -> Router<BasicRequestContext> {
    let router = Router()
    router.get("bookmarks") { _, _ in
        try await store.all()
    }
    router.post("bookmarks") { request, context in
        let bookmark = try await request.decode(as: Bookmark.self, context: context)
        return EditedResponse(status: .created, response: try await store.add(bookmark))
    }
    return router
}
