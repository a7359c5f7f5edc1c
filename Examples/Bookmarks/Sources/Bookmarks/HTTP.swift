import DependencyEngine
import EngineAgent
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
    /// The HTTP server. It keeps its port open while tenants come, restart and go.
    static func http(_ settings: Setting<Configuration.HTTP>) -> Manifold {
        .service(.http, needs: settings, .tenants) { settings, tenants in
            HTTPServer(settings, makeRouter(tenants))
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
        // A task of its own runs on Swift's threads. On the engine's, Hummingbird can deadlock when it is cancelled.
        let task = Task { try await self.application.run() }
        try await withTaskCancellationHandler {
            try await task.value
        } onCancel: {
            task.cancel()
        }
    }
}

extension Bookmark: ResponseEncodable {}

func makeRouter(_ tenants: Tenants) -> Router<BasicRequestContext> {
    let router = Router()
    let tenant = router.group("tenants/:name")
    tenant.put { _, context in
        try await tenants.add(context.parameters.require("name"))
        return HTTPResponse.Status.noContent
    }
    tenant.delete { _, context in
        try await tenants.remove(context.parameters.require("name"))
        return HTTPResponse.Status.noContent
    }
    tenant.get("bookmarks") { _, context in
        try await tenants.withStore(of: context.parameters.require("name")) { try await $0.all() }
    }
    tenant.post("bookmarks") { request, context in
        // Read the body first, so that a slow client does not delay a restart of the tenant.
        let bookmark = try await request.decode(as: Bookmark.self, context: context)
        let added = try await tenants.withStore(of: context.parameters.require("name")) { try await $0.add(bookmark) }
        return EditedResponse(status: .created, response: added)
    }
    tenant.get("events") { _, context in
        let body = counts(of: try context.parameters.require("name"), in: tenants)
        return Response(status: .ok, headers: [.contentType: "text/event-stream"], body: body)
    }
    return router
}

/// Sends the number of bookmarks once a second, until the server stops.
func counts(of name: String, in tenants: Tenants) -> ResponseBody {
    ResponseBody { writer in
        let ticks = AsyncStream { try? await Task.sleep(for: .seconds(1)) }
        for await _ in ticks.cancelOnGracefulShutdown() {
            let count = try await tenants.withStore(of: name) { try await $0.all().count }
            try await writer.write(ByteBuffer(string: "data: \(count)\n\n"))
        }
        try await writer.finish(nil)
    }
}
