import DependencyEngine
import DependencyEngineTesting
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import HoldfastClient

/// Runs a real engine with a random graph of leases, jobs, probed and stubborn workers, workers that install tenants,
/// and servers that borrow values. All of them make every `PublicCall`. The seed determines the graph and the faults,
/// but not the order in which the tasks run.
///
/// Each value carries the tenures that it comes from, so the checks do not rely on the engine's own records.
final class RandomTenures: Sendable {
    struct Tenure: Hashable {
        let lease: Int
        let token: UInt64
    }

    final class Value: Sendable {
        let tenures: Set<Tenure>
        let engine: Engine?
        let isOpen = Locked(true)
        let wasProbed = Locked(false)

        init(_ tenures: Set<Tenure>, engine: Engine? = nil) { (self.tenures, self.engine) = (tenures, engine) }
    }

    /// The settings of the engine's `ReloadableGraph`: the name of its only worker, and the caller's tenures.
    struct Settings: Equatable {
        var name = "reloaded"
        var tenures: Set<Tenure> = []
    }

    struct Broken: Error {}

    private struct Ledger {
        /// How many workers and loans run in each tenure.
        var running: [Tenure: Int] = [:]
        var released: Set<Tenure> = []
        var lost: Set<Tenure> = []
        /// How many more calls each kind of caller may make.
        var budgets = Dictionary(uniqueKeysWithValues: PublicCall.Caller.allCases.map { ($0, 24) })
        /// How many calls and stubborn workers run.
        var disturbances = 0
    }

    private static let tenants = ["north", "south"]
    private static let policy = RestartPolicy(firstDelay: .milliseconds(1), maximumDelay: .milliseconds(1))

    let leases = [GrantedLease(), GrantedLease()]
    let reloadable = Locked<ReloadableGraph<Settings>?>(nil)
    private let seed: UInt64
    private let rotation: PublicCall.Rotation
    private let random: Locked<SeededGenerator>
    private let ledger = Locked(Ledger())

    init(seed: UInt64, rotation: PublicCall.Rotation) {
        (self.seed, self.rotation, self.random) = (seed, rotation, Locked(SeededGenerator(seed: seed)))
    }

    func run() async throws {
        let graph = self.graph()
        let faults = (0..<12).map { _ in (kind: self.number(6), lease: self.number(2), name: self.pick(graph.names)) }
        try await withEngine(failing: ["*"]) { engine in
            let reloadable = try await ReloadableGraph(Settings(), in: engine) { settings in
                [self.worker(.init(settings.current.name), needs: [], installedIn: settings.current.tenures)]
            }
            self.reloadable.withLock { $0 = reloadable }
            defer { self.reloadable.withLock { $0 = nil } }
            try await engine.install(graph)
            try await engine.install([self.stubborn()])
            for fault in faults {
                // This fails if a random call has parked a worker for a moment.
                if self.number(3) > 0 { try? await engine.ready(graph.names) }
                await self.borrow(from: engine, count: 1)
                switch fault.kind {
                case 0, 1: self.leases[fault.lease].held?.markRevoked()
                case 2: self.lose(fault.lease)
                case 3: try await engine.fail(fault.name, Broken())
                default: try await engine.bounce(fault.name)
                }
            }
            try await self.calmDown(engine)
        }
    }

    /// Ends everything that would make the shutdown fail, such as the loss of a lease.
    private func calmDown(_ engine: Engine) async throws {
        self.ledger.withLock { $0.budgets = [:] }
        try? await engine.uninstall("stubborn")
        try await eventually { self.ledger.withLock { $0.disturbances == 0 } }
        try await until(engine) { report in
            self.leases.allSatisfy { $0.held != nil && $0.held?.reasonToHandOver == nil }
                && report.manifolds.allSatisfy { $0.state == .ready }
        }
    }

    // MARK: The graph

    private func graph() -> Graph {
        var manifolds: [Manifold] = []
        for (number, lease) in self.leases.enumerated() {
            let resource = Resource<HeldLease>("lease\(number)")
            manifolds.append(
                lease.manifold(resource, needs: number == 1 && self.number(2) == 0 ? [.init("lease0")] : []) {
                    self.release(Tenure(lease: number, token: $0), isUnused: $1)
                }
            )
            manifolds.append(
                .computed(Resource<Value>("w\(number)"), needs: resource) {
                    Value([Tenure(lease: number, token: $0.token)])
                }
            )
        }
        for number in 2..<8 {
            let resource = Resource<Value>("w\(number)")
            let inputs = (0..<number).filter { _ in self.number(number) == 0 }.map { Resource<Value>("w\($0)") }
            // Each graph has a manager and a probed worker.
            switch number < 6 ? self.number(6) : number - 5 {
            case 0: manifolds.append(self.job(resource, needs: inputs))
            case 1: manifolds.append(self.manager(resource, needs: inputs))
            case 2: manifolds.append(self.probed(resource, needs: inputs))
            default: manifolds.append(self.worker(resource, needs: inputs))
            }
        }
        for number in 0..<2 {
            manifolds.append(
                self.server("server\(number)", needs: self.number(2) == 0 ? [] : [.init("w\(self.number(8))")])
            )
        }
        return Graph(manifolds.map(Self.withoutTimeLimits))
    }

    /// With these limits, a deadlock fails the test instead of ending at a time limit.
    private static func withoutTimeLimits(_ manifold: Manifold) -> Manifold {
        manifold.restart(Self.policy).stopping(graceful: .seconds(3_600), cancelled: .seconds(3_600))
    }

    private static func tenures(of values: [Value]) -> Set<Tenure> { Set(values.flatMap(\.tenures)) }

    func worker(_ resource: Resource<Value>, needs inputs: [Resource<Value>], installedIn own: Set<Tenure> = [])
        -> Manifold
    {
        .scoped(resource, needs: .all(of: inputs)) { values, provide in
            let value = Value(Self.tenures(of: values).union(own))
            await self.work("the worker \(resource.name)", in: value.tenures) {
                await provide(value)
                value.isOpen.withLock { $0 = false }
                await self.pause()
            }
        }
        .stopping(graceful: .seconds(3_600), cancelled: .seconds(3_600))
    }

    /// Declares a worker whose probe almost always runs, and takes a while to obey its cancellation.
    private func probed(_ resource: Resource<Value>, needs inputs: [Resource<Value>]) -> Manifold {
        Manifold.scoped(resource, needs: .all(of: inputs), .engine) { values, engine, provide in
            await provide(Value(Self.tenures(of: values), engine: engine))
        } ready: { value in
            await self.work("the probe of \(resource.name)", in: value.tenures) {
                if let engine = value.engine { await self.makeCalls(as: .probe, engine, in: value.tenures) }
                guard value.wasProbed.withLock({ exchange(&$0, with: true) }) else { return }
                try? await FirstResult<Void>().valueUnlessCancelled()
                for _ in 0..<20 { await self.pause() }
            }
        }
        .liveness(.probed(every: .milliseconds(50), failures: 1_000_000))
    }

    /// Declares a worker that ends only after the engine has abandoned it.
    private func stubborn() -> Manifold {
        Manifold("stubborn", needs: Resource<Value>("w\(self.number(8))"), .engine) { value, engine in
            ClosureWorker { context in
                self.ledger.withLock { $0.disturbances += 1 }
                defer { self.ledger.withLock { $0.disturbances -= 1 } }
                await self.work("a stubborn worker", in: value.tenures) {
                    await Task {
                        try? await until(engine) {
                            $0["stubborn"]?.generation != context.generation || $0["stubborn"]?.abandoned != 0
                        }
                    }.value
                    await Task { await context.stop.wait() }.value
                    for _ in 0..<20 { await self.pause() }
                }
            }
        }
        .restart(Self.policy).stopping(graceful: .zero, cancelled: .zero)
    }

    private func job(_ resource: Resource<Value>, needs inputs: [Resource<Value>]) -> Manifold {
        .job(resource, needs: .all(of: inputs)) { values in
            await self.work("the job \(resource.name)", in: Self.tenures(of: values)) { await self.pause() }
            return Value(Self.tenures(of: values))
        }
    }

    /// Declares a worker that installs a tenant. Several such workers can update the same tenant.
    private func manager(_ resource: Resource<Value>, needs inputs: [Resource<Value>]) -> Manifold {
        let tenant = self.pick(Self.tenants)
        return .computed(resource, needs: .all(of: inputs), .engine) { values, engine in
            let tenures = Self.tenures(of: values)
            let workers = [
                self.worker(.init("w0"), needs: [], installedIn: tenures), self.job(.init("w1"), needs: [.init("w0")]),
                self.worker(.init("w2"), needs: [.init("w1")]),
                .job("caller", needs: Resource<Value>("w0"), .engine) { value, engine in
                    await self.makeCalls(as: .tenant, engine, in: value.tenures)
                },
            ]
            try await engine.update(prefix: tenant) { Graph(workers.map(Self.withoutTimeLimits)) }
            return Value(tenures)
        }
    }

    private func server(_ name: String, needs inputs: [Resource<Value>]) -> Manifold {
        Manifold(name, needs: .all(of: inputs), .engine) { values, engine in
            await self.makeCalls(as: .startFunction, engine, in: Self.tenures(of: values))
            return ClosureWorker { context in
                await self.work("the server \(name)", in: Self.tenures(of: values)) {
                    await self.makeCalls(as: .run, engine, in: Self.tenures(of: values))
                    while !context.stop.isRequested, !Task.isCancelled { await self.borrow(from: engine, count: 2) }
                    await self.borrow(from: engine, count: 2)
                }
            }
        }
    }

    func borrow(from engine: Engine, count: Int) async {
        await self.pause()
        let name = self.number(2) == 0 ? "w\(self.number(8))" : "\(self.pick(Self.tenants))/w\(self.number(3))"
        try? await engine.withValue(of: Resource<Value>(name)) { value in
            await self.work("a loan of \(name)", in: value.tenures) {
                if self.number(4) == 0 { await self.makeCalls(as: .loan, engine, in: value.tenures) }
                if count > 1 { await self.borrow(from: engine, count: count - 1) } else { await self.pause() }
                // After a loss, the engine cancels values and loans at the same time.
                if !value.isOpen.withLock({ $0 }), !self.hasLostLease { self.violation("a loan of \(name) is closed") }
            }
        }
    }

    /// Makes the next few public calls. Cancels each one after a while, because some of them wait.
    private func makeCalls(as caller: PublicCall.Caller, _ engine: Engine, in tenures: Set<Tenure>) async {
        for _ in 0..<3 {
            let mayCall = self.ledger.withLock { ledger in
                guard ledger.budgets[caller, default: 0] > 0 else { return false }
                ledger.budgets[caller]? -= 1
                ledger.disturbances += 1
                return true
            }
            guard mayCall else { return }
            let scene = PublicCall.Scene(world: self, engine: engine, tenures: tenures)
            await withDiscardingTaskGroup { group in
                group.addTask { try? await self.rotation.next(for: caller).make(scene) }
                await self.pause()
                group.cancelAll()
            }
            self.ledger.withLock { $0.disturbances -= 1 }
        }
    }

    // MARK: The checks

    private func work(_ what: String, in tenures: Set<Tenure>, _ body: () async -> Void) async {
        self.ledger.withLock { ledger in
            if !ledger.released.isDisjoint(with: tenures) { self.violation("\(what) begins with an earlier tenure") }
            for tenure in tenures { ledger.running[tenure, default: 0] += 1 }
        }
        await body()
        self.ledger.withLock { for tenure in tenures { $0.running[tenure]? -= 1 } }
    }

    private func release(_ tenure: Tenure, isUnused: Bool) {
        self.ledger.withLock { ledger in
            if !isUnused || ledger.running[tenure, default: 0] > 0 { self.violation("work outlives its tenure") }
            ledger.released.insert(tenure)
        }
    }

    private func lose(_ lease: Int) {
        guard let held = self.leases[lease].held else { return }
        self.ledger.withLock { _ = $0.lost.insert(Tenure(lease: lease, token: held.token)) }
        held.end(because: "the test has ended it")
    }

    /// Whether any lease is lost and not released yet. Values do not carry all their tenures: a
    /// tenant also gets those of its later managers, and the second lease can depend on the first.
    private var hasLostLease: Bool { self.ledger.withLock { !$0.lost.isSubset(of: $0.released) } }

    func violation(_ what: String) { Issue.record("\(what); repeat with HOLDFAST_SEED=\(self.seed)") }

    // MARK: Chance

    func number(_ limit: Int) -> Int { self.random.withLock { Int.random(in: 0..<limit, using: &$0) } }
    private func pick(_ names: [String]) -> String { names[self.number(names.count)] }
    private func pause() async { for _ in 0...self.number(20) { await Task.yield() } }
}
