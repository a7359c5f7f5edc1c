import DependencyEngine
import Foundation
import HTTPTypes
import Hummingbird
import Logging

extension Graph {
    /// The workers of one tenant. Their inputs refer to each other, and never to those of another tenant.
    @GraphBuilder static func tenant(file: URL, _ settings: Setting<Configuration>) -> Graph {
        let migration = Resource<Void>("migration")
        Manifold.database(at: file.path, settings.database)
        Manifold.job(migration, needs: .database) { try await BookmarkStore.migrate($0) }
        Manifold.computed(.store, needs: .database, migration) { queue, _ in BookmarkStore(queue: queue) }
        Manifold.tidier(settings.tidier)
    }
}

extension Input where Self == Resource<Void> {
    /// The job that creates the directory for the databases.
    static var setup: Self { .init("setup") }
}

extension Input where Self == Resource<Tenants> {
    static var tenants: Self { .init("tenant-manager") }
}

extension Manifold {
    /// Adds the tenants that already have a database, and lets the server add and remove others.
    static func tenants(_ settings: Setting<Configuration>) -> Manifold {
        .computed(.tenants, needs: .engine, settings.directory, .setup) { engine, directory, _ in
            let tenants = Tenants(engine: engine, directory: URL(filePath: directory), settings: settings)
            try await tenants.addExisting()
            return tenants
        }
    }
}

/// Adds and removes tenants, and gives their stores to requests.
actor Tenants {
    private let engine: Engine
    private let directory: URL
    private let settings: Setting<Configuration>
    /// The tenants that a request is adding or removing now.
    private var changing: Set<String> = []

    init(engine: Engine, directory: URL, settings: Setting<Configuration>) {
        (self.engine, self.directory, self.settings) = (engine, directory, settings)
    }

    func addExisting() async throws {
        for file in try FileManager.default.contentsOfDirectory(atPath: self.directory.path)
        where file.hasSuffix(".sqlite") {
            do { try await self.add(String(file.dropLast(".sqlite".count))) } catch {
                Logger.current.error("ignoring \(file): \(error)")
            }
        }
    }

    /// Starts the workers of a tenant. Has no effect if it already exists.
    func add(_ name: String) async throws {
        try await self.change(name) { file in
            try await self.engine.update(prefix: "tenants/\(name)") { Graph.tenant(file: file, self.settings) }
        }
    }

    /// Waits until the tenant's requests have ended and its database is closed, and then deletes the file.
    func remove(_ name: String) async throws {
        try await self.change(name) { file in
            // Delete the file even after a failed stop, so that the next start does not bring the tenant back.
            defer { try? FileManager.default.removeItem(at: file) }
            try await self.engine.uninstall("tenants/\(name)")
        }
    }

    /// Keeps a tenant's database open while `body` runs. If the database is restarting, waits for it.
    nonisolated func withStore<Result>(of name: String, _ body: (BookmarkStore) async throws -> Result) async throws
        -> Result
    {
        do {
            return try await self.engine.withValue(of: .store.under("tenants/\(name)"), within: .seconds(5), body)
        } catch EngineError.Code.unknownManifold {
            throw HTTPError(.notFound, message: "there is no such tenant")
        } catch is EngineError {
            throw HTTPError(.serviceUnavailable, message: "this tenant is not available now")
        }
    }

    /// Calls `body` with the tenant's file, unless the name is not valid or another request is changing the tenant.
    private func change(_ name: String, _ body: @Sendable (URL) async throws -> Void) async throws {
        guard name.wholeMatch(of: /[a-z0-9-]{1,64}/) != nil else {
            throw HTTPError(
                .badRequest,
                message: "a tenant's name consists of 1 to 64 lowercase letters, digits and hyphens"
            )
        }
        guard self.changing.insert(name).inserted else {
            throw HTTPError(.conflict, message: "another request is changing this tenant; try again")
        }
        defer { self.changing.remove(name) }
        do { try await body(self.directory.appending(path: "\(name).sqlite")) } catch EngineError.Code.unknownManifold {
            throw HTTPError(.notFound, message: "there is no such tenant")
        } catch EngineError.Code.ended {
            throw HTTPError(.serviceUnavailable, message: "the server is stopping")
        }
    }
}
