import DependencyEngine
import DependencyEngineTesting
import EngineAgent
import Foundation
import Testing

import class GRDB.DatabaseQueue

@testable import Bookmarks

#if canImport(FoundationNetworking)
    import FoundationNetworking
#endif

/// All manifolds of the server, with a database in memory and a free port.
private struct Fixture {
    let store: BookmarkStore
    /// The port of the server, or 0 until the manifold `client` starts.
    let port: Watched<Int>
    let graph: Graph

    init(port: UInt16 = 0) throws {
        let settings = Setting(Configuration(http: .init(port: port)))
        let (port, portSetter) = Watched.make(0)
        self.port = port
        self.store = try BookmarkStore(DatabaseQueue())
        self.graph = try Bookmarks.graph(settings)
            .replacing(.database, with: self.store)
            .adding {
                Manifold("client", needs: .http) { port in
                    portSetter.set(port)
                    return ClosureWorker { await $0.stop.wait() }
                }
            }
    }

    /// Sends a GET request, or a POST request if there is a body.
    func request(_ path: String, body: String? = nil) async throws -> (status: Int, text: String) {
        var request = URLRequest(url: try #require(URL(string: "http://127.0.0.1:\(self.port.current)/\(path)")))
        if let body {
            request.httpMethod = "POST"
            request.httpBody = Data(body.utf8)
            request.setValue("application/json", forHTTPHeaderField: "content-type")
        }
        let (data, response) = try await URLSession.shared.data(for: request)
        return (try #require(response as? HTTPURLResponse).statusCode, String(decoding: data, as: UTF8.self))
    }
}

@Suite(.timeLimit(.minutes(1))) struct BookmarksTests {
    @Test("the tidier removes duplicates from the database that the test provides")
    func tidying() async throws {
        let fixture = try Fixture()
        for _ in 0..<3 { _ = try await fixture.store.add(Bookmark(url: "https://swift.org", title: "Swift")) }
        try await withEngine(fixture.graph) { engine in
            try await engine.ready(["http", "tidier"])
            while try await fixture.store.all().count > 1 {
                try Task.checkCancellation()
                await Task.yield()
            }
        }
    }

    @Test("a changed interval restarts only the tidier, and a changed address only the HTTP server")
    func configuration() async throws {
        let store = try BookmarkStore(DatabaseQueue())
        try await withEngine { engine in
            let graph = try await ReloadableGraph(Configuration(http: .init(port: 0)), in: engine) {
                try Bookmarks.graph($0).replacing(.database, with: store)
            }
            try await engine.ready(["http", "tidier"])
            var changed = Configuration(http: .init(port: 0), tidier: .init(seconds: 5))
            #expect(try await graph.reload(changed).restarted == ["tidier"])
            changed.http.host = "localhost"
            #expect(try await graph.reload(changed).restarted == ["http"])
        }
    }

    @Test("bookmarks can be added and listed over HTTP")
    func requests() async throws {
        let fixture = try Fixture()
        try await withEngine(fixture.graph) { engine in
            try await engine.ready(["client"])
            let added = try await fixture.request("bookmarks", body: #"{"url": "https://swift.org", "title": "Swift"}"#)
            #expect(added.status == 201)
            #expect(try await fixture.request("bookmarks").text.contains("swift.org"))
        }
    }

    @Test("the server is ready when its port is bound, and the explanation shows if the port is in use")
    func portInUse() async throws {
        let first = try Fixture()
        try await withEngine(first.graph) { engine in
            try await engine.ready(["client"])
            let second = try Fixture(port: UInt16(first.port.current))
            try await withEngine(second.graph, failing: ["http"]) { engine in
                try await until(engine) { $0["http"]?.state == .backingOff }
                let why = try await engine.why("client").text
                #expect(why.contains("http: backing-off") && why.contains("in use"), "\(why)")
            }
        }
    }
}
