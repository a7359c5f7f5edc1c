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
        let (port, setter) = Watched.make(0)
        return .service(.http, needs: settings, .tenants) { settings, tenants in
            Application(
                router: makeRouter(tenants),
                configuration: ApplicationConfiguration(address: .hostname(settings.host, port: Int(settings.port))),
                onServerRunning: { channel in
                    setter.set(channel.localAddress?.port ?? 0)
                    WorkerContext.current?.ready()
                },
                logger: Logger.current
            )
        } provides: { _ in
            port.current
        }
        .readiness(.signalled(within: .seconds(30)))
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
        UsageExporter.countRequest()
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
