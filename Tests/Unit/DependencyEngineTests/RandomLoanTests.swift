import DependencyEngineTesting
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import DependencyEngine

/// Borrows from several threads while the lenders restart, are reloaded, and lose their lease.
@Suite(.timeLimit(.minutes(1))) struct RandomLoanTests {
    private final class Store: Sendable {
        let tenant: String
        let token: UInt64
        let isClosed = Locked(false)

        init(tenant: String, token: UInt64) { (self.tenant, self.token) = (tenant, token) }
    }

    private let journal = Journal()
    private let store = Resource<Store>("store")
    private let loanCount = Watched.make(0)

    private func tenant(_ name: String, setting: Setting<Int>) -> Graph {
        Graph(prefix: name) {
            Manifold.scoped(self.store, needs: .leader, setting) { token, _, provide in
                let store = Store(tenant: name, token: token)
                await provide(store)
                store.isClosed.withLock { $0 = true }
            }
            Manifold.manager
        }
    }

    /// - Parameter lost: the tokens of the lost tenures, whose stores close without waiting for their loans.
    private func borrow(_ resource: Resource<Store>, of tenant: String, from engine: Engine, lost: Locked<Set<UInt64>>)
        async
    {
        while !Task.isCancelled {
            try? await engine.withValue(of: resource) { store in
                for _ in 0..<3 { await Task.yield() }
                #expect(store.tenant == tenant)
                let isClosed = store.isClosed.withLock { $0 }
                #expect(!isClosed || lost.withLock { $0.contains(store.token) }, "the store has closed during a loan")
                #expect(self.journal.count("released \(store.token)") == 0, "the lease was released during a loan")
                self.loanCount.setter.update { $0 += 1 }
            }
            await Task.yield()
        }
    }

    @Test("no loan outlasts its value or its lease, and each gets the value of its own scope")
    func loansDuringChanges() async throws {
        try await eachSeed(count: 3) { seed in
            var random = SeededGenerator(seed: seed)
            let suite = Self()
            let (lease, lost) = (TestLease(suite.journal), Locked(Set<UInt64>()))
            try await withEngine(failing: ["leader", "north/store", "south/store"]) { engine in
                let graph = try await ReloadableGraph(0, in: engine) { setting in
                    Graph {
                        lease.manifold().restart(
                            RestartPolicy(firstDelay: .milliseconds(1), maximumDelay: .milliseconds(1))
                        )
                        for name in ["north", "south"] { suite.tenant(name, setting: setting) }
                    }
                }
                try await withThrowingDiscardingTaskGroup { group in
                    for name in ["north", "south"] {
                        let scoped = try await engine.value(of: Resource<Engine>.manager.under(name))
                        for _ in 1...2 {
                            group.addTask {
                                await suite.borrow(suite.store.under(name), of: name, from: engine, lost: lost)
                            }
                            group.addTask { await suite.borrow(suite.store, of: name, from: scoped, lost: lost) }
                        }
                    }
                    for step in 1...40 {
                        try await engine.ready(["north/store", "south/store"])
                        let goal = suite.loanCount.watched.current + Int.random(in: 1...40, using: &random)
                        for await count in suite.loanCount.watched.changes() where count >= goal { break }
                        switch Int.random(in: 0..<5, using: &random) {
                        case 0: try await engine.bounce("north/store")
                        case 1: try await engine.bounce("leader")
                        case 2: try await graph.reload(step)
                        case 3: lease.request()
                        default:
                            guard let tenure = lease.tenure else { continue }
                            lost.withLock { _ = $0.insert(tenure.token) }
                            tenure.state.setter.set(.lost)
                        }
                    }
                    group.cancelAll()
                }
            }
        }
    }
}
