import ControllerServices
import CoreMetrics
import DependencyEngine
import EngineAgent
import Foundation
import HoldfastClient
import HoldfastController
import HoldfastUtilities
import HoldfastWire
import Logging
import Testing

@testable import Harness
@testable import holdfastd

/// Tests what plugins can need from the agent. A complete agent runs in this process, but without a plugin: the test
/// itself installs a manifold that needs these resources.
@Suite(.timeLimit(.minutes(10))) struct PluginServicesTests {
    private struct Services: Sendable {
        var leadership: Leadership
        var leases: any LeaseAccess
        var topics: any TopicAccess
    }

    private static let silent = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

    /// Runs a cluster of one controller while `body` is running.
    private func withAgent(_ body: (Services, MetricRegistry) async throws -> Void) async throws {
        let directory = NSTemporaryDirectory() + "holdfast-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: directory) }
        try Bootstrap(directory: directory, controllers: [.init(id: 1, address: "127.0.0.1:1")]).write()
        let settings = try LoadedSettings<ControllerConfiguration>(
            agent: "holdfastd",
            path: "\(directory)/1/holdfastd.json",
            environment: ["HOLDFASTD_LISTEN": "127.0.0.1:0"]
        )
        let agent = try await ControllerAgent(settings: settings, logger: Self.silent).control
        let registry = MetricRegistry(prefix: "test_")
        let (started, continuation) = AsyncStream.makeStream(of: Services.self)
        let plugin = Manifold("plugin", needs: .leadership, .leases, .topics, .metrics) {
            Counter(label: "starts", factory: $3).increment()
            continuation.yield(Services(leadership: $0, leases: $1, topics: $2))
            return ClosureWorker { await $0.stop.wait() }
        }
        try await agent.engine.install(Manifold.pluginServices(metrics: registry.factory) + [plugin])
        let running = Task {
            defer { continuation.finish() }
            try await agent.engine.run()
        }
        defer { agent.engine.shutdown() }
        try await body(try #require(await started.first { _ in true }), registry)
        agent.engine.shutdown()
        try await running.value
    }

    @Test("a plugin holds a lease while a closure runs, and other holders cannot get it")
    func held() async throws {
        try await self.withAgent { services, _ in
            let leases = services.leases
            let first = try await leases.withLease("db", holder: "a", for: .seconds(600), waiting: nil) { token in
                let held = try await leases.list(prefix: "d")
                #expect(held.map(\.holder) == ["a"])
                let error = await #expect(throws: ControllerServiceError.self) {
                    try await leases.withLease("db", holder: "b", for: .seconds(600), waiting: .zero) { _ in }
                }
                #expect(error?.code == .leaseHeld)
                return token
            }
            #expect(try await leases.list(prefix: "").isEmpty)
            let second = try await leases.withLease("db", holder: "b", for: .seconds(600), waiting: nil) { $0 }
            #expect(second > first)
        }
    }

    @Test("a plugin is told that its lease was lost")
    func lost() async throws {
        try await self.withAgent { services, _ in
            let cluster = try #require(services.leases as? PluginLeases)
            let error = await #expect(throws: ControllerServiceError.self) {
                try await services.leases.withLease("db", holder: "a", for: .seconds(2), waiting: nil) { _ in
                    // An operator revokes the lease.
                    cluster.send(.revoke(RevokeRequest("db", force: true)), timeout: .seconds(60)) { _ in }
                    // Wait until the task is cancelled. Nothing stops this new signal, so only cancellation ends the
                    // wait.
                    await StopSignal.standalone().signal.wait()
                }
            }
            #expect(error?.code == .leaseLost)
        }
    }

    @Test("the rules for names and durations also apply to plugins")
    func invalid() async throws {
        try await self.withAgent { services, _ in
            let long = String(repeating: "x", count: 513)
            for (name, duration) in [(long, Duration.seconds(30)), ("", .seconds(30)), ("db", .seconds(1))] {
                let error = await #expect(throws: ControllerServiceError.self) {
                    try await services.leases.withLease(name, holder: "a", for: duration, waiting: nil) { _ in }
                }
                #expect(error?.code == .notValid)
            }
        }
    }

    @Test("a plugin receives the current holders and all changes")
    func watched() async throws {
        struct Done: Error {}
        try await self.withAgent { services, _ in
            let (lists, continuation) = AsyncStream.makeStream(of: [String].self)
            let watching = Task {
                try await services.leases.watch(prefix: "shard-") { continuation.yield($0.map(\.name)) }
            }
            var received = lists.makeAsyncIterator()
            #expect(await received.next() == [])
            try await services.leases.withLease("shard-1", holder: "a", for: .seconds(600), waiting: nil) { _ in }
            // Wait until the watch reports an empty list of leases. Do not expect a list with `shard-1` first, because
            // the lease may already have been free again when the watch read the list.
            while let names = await received.next(), !names.isEmpty {}
            watching.cancel()
            await #expect(throws: CancellationError.self) { try await watching.value }
        }
    }

    @Test("plugins exchange messages of limited size, and report metrics")
    func messagesAndMetrics() async throws {
        try await self.withAgent { services, registry in
            #expect(services.leadership.term > 0)
            let messages = try services.topics.messages(on: "news")
            try services.topics.publish([1], on: "other")
            try services.topics.publish([2], on: "news")
            var received = messages.makeAsyncIterator()
            #expect(await received.next() == TopicMessage(bytes: [2], publisher: 1))
            #expect(throws: ControllerServiceError.self) {
                try services.topics.publish(Array(repeating: 0, count: 65_537), on: "news")
            }
            #expect(throws: ControllerServiceError.self) { try services.topics.messages(on: "") }
            #expect(String(decoding: registry.text(), as: UTF8.self).contains("test_starts_total 1\n"))
        }
    }
}
