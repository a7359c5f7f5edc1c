import DependencyEngine
import DependencyEngineTesting
import HoldfastUtilities
import Testing

/// Runs a real engine with a random graph of leases, jobs, workers that install tenants, and servers that borrow
/// values. The seed determines the graph and the faults, but not the order in which the tasks run.
///
/// Each value carries the tenures that it comes from, so the checks do not rely on the engine's own records.
final class RandomTenures: Sendable {
    private struct Tenure: Hashable {
        let lease: Int
        let token: UInt64
    }

    private final class Value: Sendable {
        let tenures: Set<Tenure>
        let isOpen = Locked(true)

        init(_ tenures: Set<Tenure>) { self.tenures = tenures }
    }

    private struct Ledger {
        /// How many workers and loans run in each tenure.
        var running: [Tenure: Int] = [:]
        var released: Set<Tenure> = []
        var lost: Set<Tenure> = []
    }

    private static let tenants = ["north", "south"]
    private static let policy = RestartPolicy(firstDelay: .milliseconds(1), maximumDelay: .milliseconds(1))

    private let seed: UInt64
    private let random: Locked<SeededGenerator>
    private let ledger = Locked(Ledger())

    init(seed: UInt64) { (self.seed, self.random) = (seed, Locked(SeededGenerator(seed: seed))) }

    func run() async throws {
        let leases = (0..<2).map { lease in
            TestLease { token, isUnused in self.release(Tenure(lease: lease, token: token), isUnused: isUnused) }
        }
        let graph = self.graph(leases)
        let faults = (0..<12).map { _ in (kind: self.number(6), lease: self.number(2), name: self.pick(graph.names)) }
        try await withEngine(graph, failing: ["*"]) { engine in
            for fault in faults {
                if self.number(3) > 0 { try await engine.ready(graph.names) }
                await self.pause()
                switch fault.kind {
                case 0, 1: leases[fault.lease].request()
                case 2: self.lose(leases[fault.lease], number: fault.lease)
                case 3: try await engine.fail(fault.name, Broken())
                default: try await engine.bounce(fault.name)
                }
            }
            // A lease that is lost during the shutdown would make that shutdown fail.
            try await until(engine) { report in
                leases.allSatisfy { $0.tenure?.isEnding == false } && report.manifolds.allSatisfy { $0.state == .ready }
            }
        }
    }

    // MARK: The graph

    private func graph(_ leases: [TestLease]) -> Graph {
        var manifolds: [Manifold] = []
        for (number, lease) in leases.enumerated() {
            let resource = Resource<UInt64>("lease\(number)")
            manifolds.append(
                lease.manifold(resource, needs: number == 1 && self.number(2) == 0 ? [.init("lease0")] : [])
            )
            manifolds.append(
                .computed(Resource<Value>("w\(number)"), needs: resource) { Value([Tenure(lease: number, token: $0)]) }
            )
        }
        for number in 2..<8 {
            let resource = Resource<Value>("w\(number)")
            let inputs = (0..<number).filter { _ in self.number(number) == 0 }.map { Resource<Value>("w\($0)") }
            switch self.number(5) {
            case 0: manifolds.append(self.job(resource, needs: inputs))
            case 1: manifolds.append(self.manager(resource, needs: inputs))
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

    private func worker(_ resource: Resource<Value>, needs inputs: [Resource<Value>], installedIn own: Set<Tenure> = [])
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
            ]
            try await engine.update(prefix: tenant) { Graph(workers.map(Self.withoutTimeLimits)) }
            return Value(tenures)
        }
    }

    private func server(_ name: String, needs inputs: [Resource<Value>]) -> Manifold {
        Manifold(name, needs: .all(of: inputs), .engine) { values, engine in
            ClosureWorker { context in
                await self.work("the server \(name)", in: Self.tenures(of: values)) {
                    while !context.stop.isRequested, !Task.isCancelled { await self.borrow(from: engine, count: 2) }
                    await self.borrow(from: engine, count: 2)
                }
            }
        }
    }

    private func borrow(from engine: Engine, count: Int) async {
        await self.pause()
        let name = self.number(2) == 0 ? "w\(self.number(8))" : "\(self.pick(Self.tenants))/w\(self.number(3))"
        try? await engine.withValue(of: Resource<Value>(name)) { value in
            await self.work("a loan of \(name)", in: value.tenures) {
                if count > 1 { await self.borrow(from: engine, count: count - 1) } else { await self.pause() }
                // After a loss, the engine cancels values and loans at the same time.
                if !value.isOpen.withLock({ $0 }), !self.hasLostLease { self.violation("a loan of \(name) is closed") }
            }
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

    private func lose(_ lease: TestLease, number: Int) {
        guard let tenure = lease.tenure else { return }
        self.ledger.withLock { _ = $0.lost.insert(Tenure(lease: number, token: tenure.token)) }
        tenure.state.setter.set(.lost)
    }

    /// Whether any lease is lost and not released yet. Values do not carry all their tenures: a
    /// tenant also gets those of its later managers, and the second lease can depend on the first.
    private var hasLostLease: Bool { self.ledger.withLock { !$0.lost.isSubset(of: $0.released) } }

    private func violation(_ what: String) { Issue.record("\(what); repeat with ENGINE_SEED=\(self.seed)") }

    // MARK: Chance

    private func number(_ limit: Int) -> Int { self.random.withLock { Int.random(in: 0..<limit, using: &$0) } }
    private func pick(_ names: [String]) -> String { names[self.number(names.count)] }
    private func pause() async { for _ in 0...self.number(20) { await Task.yield() } }
}
