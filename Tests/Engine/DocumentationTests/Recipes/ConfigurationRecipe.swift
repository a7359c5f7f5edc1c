import DependencyEngine
import DependencyEngineTesting
import Foundation
import Logging
import Testing

extension Input where Self == Resource<Watched<Settings>> {
    static var configuration: Self { .init("configuration") }
}

extension Input where Self == Resource<Settings.HTTP> {
    static var httpSettings: Self { .init("http-settings") }
}

extension Input where Self == Resource<Settings.Mail> {
    static var mailSettings: Self { .init("mail-settings") }
}

/// Provides the settings from a file. Once a second, it checks whether the file has changed.
struct SettingsFile: Worker {
    let url: URL
    let data: Data
    let settings: Watched<Settings>
    let setter: Watched<Settings>.Setter

    init(path: String) throws {
        self.url = URL(filePath: path)
        self.data = try Data(contentsOf: self.url)
        (self.settings, self.setter) = Watched.make(try JSONDecoder().decode(Settings.self, from: self.data))
    }

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped {
            var last = self.data
            while true {
                try await context.clock.sleep(for: .seconds(1))
                let data = try? FileHandle(forReadingFrom: self.url).readToEnd() ?? Data()
                guard let data, data != last else { continue }
                last = data
                do {
                    self.setter.set(try JSONDecoder().decode(Settings.self, from: data))
                } catch {
                    context.logger.error("the new settings are not valid, so the old ones remain: \(error)")
                }
            }
        }
    }
}

extension Graph {
    static func configured(by file: String) -> Graph {
        Graph {
            Manifold(.configuration) {
                try SettingsFile(path: file)
            } provides: {
                $0.settings
            }
            Manifold.slice(.httpSettings, of: .configuration) { $0.http }
            Manifold.slice(.mailSettings, of: .configuration) { $0.mail }
            Manifold("http", needs: .httpSettings) { http in Listener(port: http.port) }
            Manifold("mailer", needs: .mailSettings) { mail in Mailer(sender: mail.sender) }
        }
    }
}

struct Listener: Worker {
    let port: Int

    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}

struct Mailer: Worker {
    let sender: String

    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}

extension Manifold {
    static func tenant(_ name: String) -> Manifold {
        .nested(name, passing: .database, .cache.deferred) { _, _ in
            Manifold("cleaner", needs: .database) { database in Cleaner(database: database) }
            Manifold("lookup", needs: .cache.deferred) { cache in Lookup(cache: cache) }
        }
    }
}

struct Lookup: Worker {
    let cache: Deferred<[String: String]>

    func run(_ context: WorkerContext) async throws { await context.stop.wait() }
}

@Suite(.timeLimit(.minutes(1))) struct ConfigurationRecipe {
    @Test("a changed file restarts only the manifolds that need the changed part")
    func file() async throws {
        let file = FileManager.default.temporaryDirectory.appendingPathComponent(UUID().uuidString)
        defer { try? FileManager.default.removeItem(at: file) }
        var settings = Settings()
        try JSONEncoder().encode(settings).write(to: file)
        settings.http.port = 9090
        let changed = try JSONEncoder().encode(settings)
        try await withEngine(Graph.configured(by: file.path).manifolds) { engine, clock in
            try await engine.ready(["http", "mailer"])
            await clock.sleepers(atLeast: 1)
            try Data("{".utf8).write(to: file)
            clock.advance(by: .seconds(1))
            await clock.sleepers(atLeast: 1)
            #expect(await engine.report()["http"]?.generation == 1)
            try changed.write(to: file)
            clock.advance(by: .seconds(1))
            try await until(engine) { $0["http"]?.generation == 2 && $0["http"]?.state == .ready }
            #expect(await engine.report()["mailer"]?.generation == 1)
        }
    }

    @Test("a test can change the settings without a file")
    func slices() async throws {
        let (configuration, setter) = Watched.make(Settings())
        let graph = try Graph.configured(by: "settings.json").replacing(.configuration, with: configuration)
        try await withEngine(graph.manifolds) { engine, _ in
            try await engine.ready(["http", "mailer"])
            setter.update { $0.http.port = 9090 }
            try await until(engine) { $0["http"]?.generation == 2 && $0["http"]?.state == .ready }
            #expect(await engine.report()["mailer"]?.generation == 1)
        }
    }

    @Test("nested engines become ready")
    func tenants() async throws {
        try await withEngine([.database, .tenant("north"), .tenant("south")]) { engine, _ in
            try await engine.ready(["north", "south"])
        }
    }
}
