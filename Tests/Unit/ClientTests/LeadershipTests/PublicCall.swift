import DependencyEngine
import DependencyEngineTools
import HoldfastClient
import HoldfastUtilities

/// One public call of `Engine`, `HeldLease` or `ReloadableGraph`, as `RandomTenures` makes it.
struct PublicCall: Sendable {
    enum Caller: CaseIterable {
        case startFunction, run, probe, loan, tenant
    }

    /// What a caller can reach.
    struct Scene: Sendable {
        let world: RandomTenures
        let engine: Engine
        /// The tenures in which the caller works.
        let tenures: Set<RandomTenures.Tenure>

        var name: String { "w\(self.world.number(8))" }
        var resource: Resource<RandomTenures.Value> { .init(self.name) }
        var held: HeldLease? { self.world.leases[self.world.number(2)].held }
        var newName: String { "new\(self.world.number(1_000_000_000))" }

        /// A new worker, which must end with the caller's tenures.
        func worker(_ name: String? = nil) -> Manifold {
            self.world.worker(.init(name ?? self.newName), needs: [], installedIn: self.tenures)
        }

        func installed() async throws -> String {
            let name = self.newName
            try await self.engine.install([self.worker(name)])
            return name
        }
    }

    /// Lets each kind of caller make all calls in turn, across the runs of a test.
    final class Rotation: Sendable {
        private let counts = Locked<[Caller: Int]>([:])

        /// The kinds of caller that have not made every call yet.
        var incomplete: [Caller] {
            Caller.allCases.filter { caller in self.counts.withLock { $0[caller, default: 0] < PublicCall.all.count } }
        }

        func next(for caller: Caller) -> PublicCall {
            let count = self.counts.withLock { counts in
                counts[caller, default: 0] += 1
                return counts[caller, default: 0]
            }
            return PublicCall.all[count % PublicCall.all.count]
        }
    }

    /// A part of the call's line in `Tests/Interface`, which no other line of these types contains.
    let signature: String
    let make: @Sendable (Scene) async throws -> Void

    private init(_ signature: String, _ make: @escaping @Sendable (Scene) async throws -> Void) {
        (self.signature, self.make) = (signature, make)
    }

    /// The calls that the test does not make, each with the reason.
    static let exempt = [
        "= ContinuousClock())": "it creates another engine, which shares nothing with this one",
        "@GraphBuilder graph: @Sendable": "it creates another engine, which shares nothing with this one",
        "func runAndExit()": "it ends the process",
        "func shutdown()": "it ends the run, and ignores its caller; each run calls it at the end",
    ]

    static let all = Self.changes + Self.requests + Self.reads + Self.leaseCalls

    private static let changes: [PublicCall] = [
        .init("install(_ graph: Graph)") { try await $0.engine.install(Graph([$0.worker()])) },
        .init("install(_ manifolds:") { _ = try await $0.installed() },
        .init("install(@GraphBuilder") { scene in try await scene.engine.install { Graph([scene.worker()]) } },
        .init("install(graph manifold:") { scene in
            try await scene.engine.install(graph: { scene.worker() } as () -> Manifold)
        },
        .init("@GraphBuilder _ graph:") { scene in
            try await scene.engine.update(prefix: scene.newName) { Graph([scene.worker()]) }
        },
        .init("_ manifold: () throws") { scene in
            try await scene.engine.update(prefix: scene.newName, { scene.worker() } as () -> Manifold)
        },
        .init("uninstall(_ name:") { try await $0.engine.uninstall($0.installed()) },
        .init("uninstall<Value>") { try await $0.engine.uninstall(Resource<RandomTenures.Value>($0.installed())) },
        .init("init(_ settings:") { scene in
            _ = try await ReloadableGraph(0, in: scene.engine) { _ in [] }
            scene.world.violation("a second reloadable graph was accepted")
        },
        .init("func reload(") { scene in
            try await scene.world.reloadable.withLock { $0 }?.reload(.init(name: scene.newName, tenures: scene.tenures))
        },
    ]

    private static let requests: [PublicCall] = [
        .init("bounce(_ name:") { try await $0.engine.bounce($0.name) },
        .init("bounce<Value>") { try await $0.engine.bounce($0.resource) },
        .init("fail(_ name:") { try await $0.engine.fail($0.name, RandomTenures.Broken()) },
        .init("fail<Value>") { try await $0.engine.fail($0.resource, RandomTenures.Broken()) },
        .init("park(_ name:") { scene in
            let name = scene.name
            try await scene.engine.park(name)
            try await scene.engine.resume(name)
        },
        .init("park<Value>") { scene in
            let resource = scene.resource
            try await scene.engine.park(resource)
            try await scene.engine.resume(resource)
        },
        .init("resume(_ name:") { try await $0.engine.resume($0.name) },
        .init("resume<Value>") { try await $0.engine.resume($0.resource) },
        .init("func run()") { scene in
            try await scene.engine.run()
            scene.world.violation("the engine has run twice")
        },
    ]

    private static let reads: [PublicCall] = [
        .init("func withValue<") { await $0.world.borrow(from: $0.engine, count: 1) },
        .init("func value<") { _ = try await $0.engine.value(of: $0.resource) },
        .init("func currentValue<") { _ = await $0.engine.currentValue(of: $0.resource) },
        .init("ready(_ names: String...") { try await $0.engine.ready($0.name, $0.name) },
        .init("ready(_ names: [String]") { try await $0.engine.ready([$0.name]) },
        .init("ready<each Value>") { try await $0.engine.ready($0.resource, $0.resource) },
        .init("why(_ name:") { _ = try await $0.engine.why($0.name) },
        .init("why<Value>") { _ = try await $0.engine.why($0.resource) },
        .init("impact(_ name:") { _ = try await $0.engine.impact($0.name) },
        .init("impact<Value>") { _ = try await $0.engine.impact($0.resource) },
        .init("func report()") { _ = await $0.engine.report() },
        .init("func detailedReport(") { _ = await $0.engine.detailedReport(within: .seconds(1)) },
        .init("func graph(") { _ = await $0.engine.graph(.dot) },
        .init("func timeline()") { _ = await $0.engine.timeline() },
        .init("func observe()") { for await _ in $0.engine.observe() { break } },
        .init("var clock:") { _ = $0.engine.clock },
        .init("var fatalErrors:") { _ = await $0.engine.fatalErrors },
        .init("var state:") { _ = await $0.engine.state },
    ]

    private static let leaseCalls: [PublicCall] = [
        .init("func release()") { await $0.held?.release() },
        .init("func simulateHandoverRequest()") { $0.held?.simulateHandoverRequest() },
        .init("func untilLost()") { try await $0.held?.untilLost() },
        .init("func untilRequested()") { try await $0.held?.untilRequested() },
        .init("func standalone(") { _ in HeldLease.standalone().lose() },
        .init("let grace:") { _ = $0.held?.grace },
        .init("let holder:") { _ = $0.held?.holder },
        .init("let instance:") { _ = $0.held?.instance },
        .init("let lease:") { _ = $0.held?.lease },
        .init("let token:") { _ = $0.held?.token },
        .init("var isRevoked:") { _ = $0.held?.isRevoked },
        .init("var isSafe:") { _ = $0.held?.isSafe },
        .init("var safeUntil:") { _ = $0.held?.safeUntil },
    ]
}
