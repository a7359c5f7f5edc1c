import HoldfastTestSupport
import Testing

@testable import DependencyEngine

/// Tests with random graphs and simulated time. `RandomWorld` checks that workers stop in the right order.
@Suite(.serialized, .timeLimit(.minutes(60))) struct PropertyTests {
    private func sendRandomRequests(to world: inout RandomWorld, steps: Int) throws {
        world.send(.run)
        for step in 1...steps where world.outcome == nil {
            world.run(until: .seconds(step))
            if world.chance(0.4) && world.outcome == nil { try world.sendRandomRequest() }
        }
    }

    @Test("with random failures, workers have all inputs, never overlap, stop once, and the engine ends")
    func chaos() async throws {
        try await eachSeed(count: 200) { seed in
            var world = try RandomWorld(seed: seed, allowsFatalErrors: true)
            try self.sendRandomRequests(to: &world, steps: Int.random(in: 1...40, using: &world.random))
            if world.outcome == nil { world.send(.shutdown(world.chance(0.8) ? .graceful : .cancelled)) }
            // Allow a long time, because the shutdown can wait for the time limits of several hanging workers, one
            // after another.
            world.run(until: world.now + .seconds(600))
            #expect(world.outcome != nil, "the engine did not end, seed \(seed)")
            #expect(world.machine.isSettled, "seed \(seed)")
            for (key, instance) in world.instances {
                #expect(instance.isAbandoned, "\(key) was not abandoned, seed \(seed)")
                #expect(instance.stopRequests == 1, "\(key) was not asked to stop once, seed \(seed)")
            }
            let policies = world.machine.fatalErrors.contains {
                if case .budgetSpent = $0.outcome { true } else { false }
            }
            guard !policies else { return }
            if let id = world.expectedEnd {
                guard case .fatal(id, _)? = world.outcome else {
                    Issue.record("expected the error of \(id), got \(String(describing: world.outcome)), seed \(seed)")
                    return
                }
            } else {
                #expect(world.outcome == .completed, "seed \(seed)")
            }
        }
    }

    @Test("after the last failure, all manifolds become ready and nothing restarts")
    func heals() async throws {
        try await eachSeed(count: 50) { seed in
            var world = try RandomWorld(seed: seed)
            try self.sendRandomRequests(to: &world, steps: 20)
            world.isHealed = true
            // Reinstall and resume all manifolds twice. In the first round, workers that were started before `isHealed`
            // was set can still fail, and the engine can then park their manifolds (stop restarting them). The second
            // round resumes those.
            for _ in 1...2 {
                world.endAbandonedInstances()
                try world.reinstall()
                for id in world.machine.nodes.indices { world.send(.request(.resume, id)) }
                world.run(until: world.now + .seconds(300))
            }
            for id in world.machine.nodes.indices {
                let state = world.machine.manifoldState(id)
                let why = world.machine.explain(id, now: world.now).text
                #expect(state == .ready, "seed \(seed): \(why)")
            }
            #expect(world.machine.isSettled, "seed \(seed)")
            let starts = world.starts
            world.run(until: world.now + .seconds(3600))
            #expect(world.starts == starts, "a manifold has restarted without a cause, seed \(seed)")
        }
    }

    @Test("two hosts run nothing twice, keep each delay, and do not stay without work while one could work")
    func hosts() async throws {
        try await eachSeed(count: 60) { seed in
            var hosts = try RandomHosts(seed: seed)
            for _ in 0..<900 { try hosts.tick() }
        }
    }

    @Test("without failures, each manifold starts once")
    func starts() async throws {
        try await eachSeed(count: 300) { seed in
            var world = try RandomWorld(seed: seed, failing: false)
            let isPlain = world.declared.allSatisfy { declaration in
                declaration.neededGroups.isEmpty && !declaration.edges.contains { $0.kind == .optional }
            }
            world.send(.run)
            world.run(until: .seconds(120))
            for id in world.machine.nodes.indices where !world.machine.nodes[id].isReady {
                Issue.record("seed \(seed): \(world.machine.explain(id, now: world.now).text)")
            }
            if isPlain { #expect(world.starts == world.size, "seed \(seed)") }
        }
    }

    @Test("after any reloads, the workers and their inputs are those of a fresh start, apart from parks")
    func reloads() async throws {
        try await eachSeed(count: 100) { seed in
            var world = try RandomWorld(seed: seed, failing: false)
            world.send(.run)
            let parked = world.declared[0].name
            for step in 1...8 {
                world.run(until: world.now + .seconds(world.chance(0.5) ? 0.1 : 60))
                if step == 4 { world.send(.request(.park, try #require(world.machine.ids[parked]))) }
                try world.reload(isComplete: step == 8)
            }
            world.run(until: world.now + .seconds(600))
            let id = try #require(world.machine.ids[parked])
            #expect(world.machine.manifoldState(id) == .parked, "seed \(seed)")
            world.send(.request(.resume, id))
            world.run(until: world.now + .seconds(600))
            let fresh = try MachineRig(world.declared).report.manifolds
            let workers = world.machine.makeReport(now: world.now).manifolds
            #expect(workers.map(\.name) == fresh.map(\.name), "seed \(seed)")
            for (worker, expected) in zip(workers, fresh) {
                #expect(
                    worker.state == .ready
                        && worker.inputs.map(\.name).sorted() == expected.inputs.map(\.name).sorted(),
                    "seed \(seed)"
                )
            }
            for (key, instance) in world.instances {
                #expect(instance.versions == world.freshVersions(of: world.machine.nodes[key.id].name), "seed \(seed)")
            }
        }
    }

    @Test("tenants with several owners get only their own values, obey parks, and end as after a fresh start")
    func tenants() async throws {
        try await eachSeed(count: 30) { seed in
            var tenants = try RandomTenants(seed: seed)
            for _ in 1...20 {
                try tenants.changeSomething()
                tenants.world.run(until: tenants.world.now + .seconds(tenants.world.chance(0.7) ? 0.1 : 5))
                tenants.check()
            }
            try tenants.compareWithFreshStart()
        }
    }
}
