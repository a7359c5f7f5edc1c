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

extension Engine {
    /// Sends a request to the server. A POST adds a bookmark.
    fileprivate func request(_ method: String, _ path: String) async throws -> (status: Int, text: String) {
        let port = try await self.value(of: .http)
        var request = URLRequest(url: try #require(URL(string: "http://127.0.0.1:\(port)/tenants/\(path)")))
        request.httpMethod = method
        if method == "POST" { request.httpBody = Data(#"{"url": "https://swift.org", "title": "Swift"}"#.utf8) }
        let (data, response) = try await URLSession.shared.data(for: request)
        return (try #require(response as? HTTPURLResponse).statusCode, String(decoding: data, as: UTF8.self))
    }
}

/// Each test has its own directory and a free port.
@Suite(.timeLimit(.minutes(1))) final class BookmarksTests {
    private var settings = Configuration(directory: NSTemporaryDirectory() + UUID().uuidString, http: .init(port: 0))
    private var graph: Graph { Bookmarks.graph(Setting(self.settings)) }

    deinit { try? FileManager.default.removeItem(atPath: self.settings.directory) }

    @Test("the tidier removes duplicates from the database that the test provides")
    func tidying() async throws {
        let store = BookmarkStore(queue: try DatabaseQueue())
        try await BookmarkStore.migrate(store.queue)
        for _ in 0..<3 { _ = try await store.add(Bookmark(url: "https://swift.org", title: "Swift")) }
        let tenant = Graph.tenant(file: URL(filePath: "unused"), Setting(self.settings))
        let clock = ManualClock()
        try await withEngine(tenant.replacing(.store, with: store).only("tidier"), clock: clock) { _ in
            try await clock.pass(.seconds(1))
            _ = try await store.add(Bookmark(url: "https://swift.org", title: "Swift"))
            #expect(try await store.all().count == 2)
            try await clock.pass(.seconds(60))
            #expect(try await store.all().count == 1)
        }
    }

    @Test("the tidier is degraded while another program locks the database, and does not restart")
    func locked() async throws {
        try FileManager.default.createDirectory(atPath: self.settings.directory, withIntermediateDirectories: true)
        let file = URL(filePath: self.settings.directory).appending(path: "north.sqlite")
        self.settings.database.busySeconds = 0
        let clock = ManualClock()
        try await withEngine(Graph.tenant(file: file, Setting(self.settings)), clock: clock, failing: ["tidier"]) {
            engine in
            try await clock.pass(.seconds(1))
            let other = try DatabaseQueue(path: file.path)
            try await other.writeWithoutTransaction { database in
                // In this mode, the connection keeps its lock until it is closed.
                try database.execute(sql: "PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE; COMMIT")
            }
            try await clock.pass(.seconds(60))
            try await until(engine) { $0["tidier"]?.degraded != nil }
            try other.close()
            try await clock.pass(.seconds(60))
            try await until(engine) { $0["tidier"]?.degraded == nil && $0["tidier"]?.generation == 1 }
        }
    }

    @Test("tenants have their own bookmarks, and can be parked and removed")
    func tenants() async throws {
        try await withEngine(self.graph) { engine in
            for name in ["north", "south"] { #expect(try await engine.request("PUT", name).status == 204) }
            #expect(try await engine.request("POST", "north/bookmarks").status == 201)
            #expect(try await engine.request("GET", "north/bookmarks").text.contains("swift.org"))
            try await engine.park("tenants/north")
            #expect(try await engine.request("GET", "north/bookmarks").status == 503)
            #expect(try await engine.request("DELETE", "north").status == 204)
            #expect(try await engine.request("GET", "north/bookmarks").status == 404)
            #expect(try await engine.request("GET", "south/bookmarks").text == "[]")
        }
    }

    @Test("a start finds the existing tenants, even beside a damaged file and an invalid name")
    func existing() async throws {
        try FileManager.default.createDirectory(atPath: self.settings.directory, withIntermediateDirectories: true)
        let longest = String(repeating: "x", count: 64)
        for (name, content) in [longest: "", longest + "x": "", "damaged": "not a database"] {
            try content.write(toFile: "\(self.settings.directory)/\(name).sqlite", atomically: false, encoding: .utf8)
        }
        try await withEngine(self.graph, failing: ["tenants/damaged"]) { engine in
            let statuses = try await [
                engine.request("GET", "\(longest)/bookmarks").status, engine.request("PUT", "\(longest)x").status,
            ]
            #expect(statuses == [200, 400])
        }
    }

    @Test("a changed interval restarts only the tidiers, and a changed address only the HTTP server")
    func configuration() async throws {
        try await withEngine { engine in
            let graph = try await ReloadableGraph(self.settings, in: engine, graph: Bookmarks.graph)
            try await engine.value(of: .tenants).add("north")
            try await engine.ready("http", "tenants")
            self.settings.tidier.interval = .seconds(5)
            #expect(try await graph.reload(self.settings).restarted == ["tenants/north/tidier"])
            self.settings.http.host = "localhost"
            #expect(try await graph.reload(self.settings).restarted == ["http"])
        }
    }

    @Test("the server is ready when its port is bound, and the explanation shows if the port is in use")
    func portInUse() async throws {
        try await withEngine(self.graph) { first in
            self.settings.http.port = UInt16(try await first.value(of: .http))
            try await withEngine(self.graph, failing: ["http"]) { engine in
                try await until(engine) { $0["http"]?.state == .backingOff }
                #expect(try await engine.why("http").text.contains("in use"))
            }
        }
    }
}
