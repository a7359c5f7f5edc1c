import DependencyEngineTesting
import HoldfastUtilities
import Testing

@testable import DependencyEngine

@Suite(.timeLimit(.minutes(5))) struct LoanTests {
    private let journal = Journal()
    private let pool = Resource<Int>("pool")

    /// Declares a value that writes a line such as `end a` when it closes.
    private func value(_ resource: Resource<String>) -> Manifold {
        .scoped(resource, needs: self.pool) { _, provide in
            await provide(resource.name)
            self.journal.append("end \(resource.name)")
        }
    }

    private func untilCancelled() async throws { try await FirstResult<Void>().valueUnlessCancelled() }

    @Test(
        "a stopping server answers its last request with two values, which close after it",
        arguments: ["shutdown", "reload", "bounce"],
        [false, true]
    )
    func lastRequest(cause: String, hasTenant: Bool) async throws {
        let (a, b): (Resource<String>, Resource<String>) = hasTenant ? (.a.under("north"), .b.under("north")) : (.a, .b)
        let server = Manifold("server", needs: .manager, self.pool) { engine, _ in
            ClosureWorker { context in
                await context.stop.wait()
                guard context.generation == 1 else { return }
                try await engine.withValue(of: a) { first in
                    try await engine.withValue(of: b) { self.journal.append("answered \(first) \($0)") }
                }
            }
        }
        try await withEngine(clock: ManualClock()) { engine in
            let graph = try await ReloadableGraph(1, in: engine) { setting in
                Graph {
                    let values = [self.value(.a), self.value(.b)]
                    if hasTenant { Graph(prefix: "north") { values } } else { values }
                    Manifold.computed(self.pool, needs: setting) { $0 }
                    Manifold.manager
                    server
                }
            }
            try await engine.ready(["server", a.name, b.name])
            switch cause {
            case "reload": try await graph.reload(2)
            case "bounce": try await engine.bounce(self.pool)
            default: return
            }
            try await engine.ready(["server"])
        }
        #expect(self.journal.lines.first == "answered a b")
    }

    @Test("a request that holds one value gets a second one that stops with it, while new requests wait")
    func secondValue() async throws {
        let graph = Graph {
            Manifold.constant(self.pool, 1)
            for name in ["north", "south"] { Graph(prefix: name) { [self.value(.a), self.value(.b)] } }
        }
        try await withEngine(graph, clock: ManualClock()) { engine in
            try await engine.ready(["north", "south"])
            let other = try await engine.withValue(of: .a.under("north")) { _ in
                try await engine.bounce(self.pool)
                let other = Task.detached {
                    try await engine.withValue(of: .a.under("south")) { _ in self.journal.ends }
                }
                #expect(try await engine.why("north/b").reason.hasSuffix("waits for a request to finish"))
                #expect(try await engine.withValue(of: .b.under("north")) { $0 } == "b")
                #expect(self.journal.ends.isEmpty)
                return other
            }
            #expect(try await other.value.count == 4)
        }
    }

    @Test("two requests get each other's values while these stop for separate reasons")
    func crossedRequests() async throws {
        try await withEngine([.constant(self.pool, 1), self.value(.a), self.value(.b)], clock: ManualClock()) {
            engine in
            @Sendable func request(_ own: Resource<String>, _ other: Resource<String>) async throws -> String {
                try await engine.withValue(of: own) { _ in
                    self.journal.append("holds")
                    await self.journal.wait(for: "holds", count: 2)
                    try await engine.bounce(own)
                    self.journal.append("bounced")
                    await self.journal.wait(for: "bounced", count: 2)
                    return try await engine.withValue(of: other) { $0 }
                }
            }
            async let first = request(.a, .b)
            async let second = request(.b, .a)
            let values = try await [first, second]
            #expect(values == ["b", "a"])
        }
    }

    @Test("a server's removal of a tenant returns when a shutdown makes that tenant wait for the server")
    func removalInShutdown() async throws {
        let gate = Gate()
        let graph = Graph {
            Manifold.constant(self.pool, 1)
            Graph(prefix: "north") {
                self.value(.a)
                Manifold("slow", needs: .a) { _ in ClosureWorker { _ in await gate.pass() } }
            }
        }
        let server = Manifold("server", needs: .engine) { engine in
            ClosureWorker { context in
                try await engine.uninstall("north")
                await context.stop.wait()
            }
        }
        try await withTenants(graph) { engine in
            try await engine.ready(["north"])
            try await engine.install([server])
            try await until(engine) { $0["north/slow"]?.state == .stopping }
            engine.shutdown()
            try await until(engine) { $0.state == .stopping }
            gate.open()
        }
    }

    @Test("a request on a thread of its own gets a value that waits for its server, through the engine of a helper")
    func unknownServer() async throws {
        let server = Manifold("server", needs: .manager, self.pool) { engine, _ in
            ClosureWorker { context in
                await context.stop.wait()
                guard context.generation == 1 else { return }
                try await Task.detached { try await engine.withValue(of: .a, self.journal.append) }.value
            }
        }
        try await withEngine([.constant(self.pool, 1), self.value(.a), .manager, server], clock: ManualClock()) {
            engine in
            try await engine.ready(["server", "a"])
            try await engine.bounce(self.pool)
            try await engine.ready(["server"])
        }
        #expect(self.journal.lines.first == "a")
    }

    @Test("a wait for a value that can start only after the caller's loan fails", arguments: [false, true])
    func endlessWait(stopsLater: Bool) async throws {
        let slow = Manifold.computed(.b, needs: self.pool) { _ in
            try await self.untilCancelled()
            return ""
        }
        try await withEngine([.constant(self.pool, 1), self.value(.a), slow], clock: ManualClock()) { engine in
            try await engine.withValue(of: .a) { _ in
                if !stopsLater { try await engine.bounce(self.pool) }
                async let second = engine.withValue(of: .b) { $0 }
                if stopsLater {
                    while await !engine.runner.hasWaiters { try Task.checkCancellation() }
                    try await engine.bounce(self.pool)
                }
                do { Issue.record("got \(try await second)") } catch {
                    #expect("\(error)".contains("only after this caller has finished"))
                }
            }
        }
    }

    @Test("a wait fails if the end of another worker shows that the value's restart waits for the caller")
    func waitBehindOtherStop() async throws {
        let (mayAsk, mayEnd, middle) = (FirstResult<Void>(), FirstResult<Void>(), Resource<Void>("middle"))
        let graph = Graph {
            Manifold.constant(self.pool, 1)
            self.value(.a)
            // This worker never becomes ready, so it is asked to stop without waiting for the server.
            Manifold("middle", needs: self.pool) { _ in
                ClosureWorker { context in
                    await context.stop.wait()
                    try await mayEnd.value()
                }
            }.readiness(.signalled)
            Manifold("server", needs: middle.deferred, .engine) { _, engine in
                ClosureWorker { context in
                    await context.stop.wait()
                    guard context.generation == 1 else { return }
                    try await mayAsk.value()
                    await #expect(throws: EngineError.self) { try await engine.withValue(of: .a) { _ in } }
                }
            }
        }
        try await withEngine(graph, clock: ManualClock()) { engine in
            try await until(engine) {
                $0["middle"]?.state == .started && $0["server"]?.state == .ready && $0["a"]?.state == .ready
            }
            try await engine.bounce("server")
            try await engine.bounce(self.pool)
            try await until(engine) { $0["a"]?.state == .waiting }
            mayAsk.complete(.success(()))
            while await engine.runner.checkedWaits.isEmpty { await Task.yield() }
            mayEnd.complete(.success(()))
            try await until(engine) { $0["server"]?.generation == 2 && $0["a"]?.state == .ready }
        }
    }

    @Test("a call that has waited for an outer value does not hide a later value of its own scope")
    func shadowedDuringWait() async throws {
        let gate = Gate()
        let outer = Manifold.computed(.a) {
            await gate.pass()
            return "outer"
        }
        try await withEngine([outer], clock: ManualClock()) { engine in
            try await engine.update(prefix: "north") { Manifold.manager }
            let scoped = try await engine.value(of: Resource<Engine>.manager.under("north"))
            async let waiting = scoped.withValue(of: .a) { $0 }
            while await !engine.runner.hasWaiters { try Task.checkCancellation() }
            try await scoped.install([.constant(.a, "own")])
            try await engine.ready(["north/a"])
            gate.open()
            let values = try await [waiting, scoped.withValue(of: .a) { $0 }]
            #expect(values == ["outer", "own"])
        }
    }

    @Test("loops of loans on all of Swift's threads let other tasks run")
    func busyLoops() async throws {
        try await withEngine([.constant(.a, "a")]) { engine in
            let isDone = Locked(false)
            let loops = (0..<coreCount).map { _ in
                Task.detached {
                    var count = 0
                    while count < 1_000_000, !isDone.withLock({ $0 }) {
                        count += try await engine.withValue(of: .a) { _ in 1 }
                        if count == 1_000 { Task.detached { isDone.withLock { $0 = true } } }
                    }
                    return count
                }
            }
            for loop in loops {
                let count = try await loop.value
                #expect(count < 1_000_000)
            }
        }
    }

    @Test("a task that outlives a loan is treated like any other caller")
    func leftoverTask() async throws {
        try await withEngine([.constant(self.pool, 1), self.value(.a)], clock: ManualClock()) { engine in
            let gate = Gate()
            let leftover = try await engine.withValue(of: .a) { _ in
                Task {
                    await gate.pass()
                    return try await engine.withValue(of: .a) { $0 }
                }
            }
            try await engine.withValue(of: .a) { _ in
                try await engine.park("a")
                gate.open()
                _ = await #expect(throws: EngineError.self) { try await leftover.value }
            }
        }
    }

    @Test("a call fails at once if its value waits for a standby", arguments: [false, true])
    func standby(isLater: Bool) async throws {
        let gate = Gate()
        let standby = Manifold(self.pool) {
            ClosureWorker { context in
                if isLater { await gate.pass() }
                context.waits(for: "its turn", onPurpose: true)
                await context.stop.wait()
            }
        } provides: { _ in
            1
        }
        try await withEngine([standby.readiness(.signalled), self.value(.a)], clock: ManualClock()) { engine in
            if !isLater { try await until(engine) { $0["pool"]?.standby == true } }
            let request = Task { try await engine.withValue(of: .a) { $0 } }
            while isLater, await !engine.runner.hasWaiters { try Task.checkCancellation() }
            gate.open()
            let error = await #expect(throws: EngineError.self) { try await request.value }
            #expect(error?.description == "a is not ready: pool (started: is a standby and waits for its turn)")
        }
    }

    @Test("a loan that overruns the stop time is cancelled before its value closes, and the removal reports it")
    func overrun() async throws {
        try await withManualEngine([.constant(self.pool, 1), self.value(.a)]) { engine, clock in
            let request = Task {
                defer { self.journal.append("caller is cancelled: \(Task.isCancelled)") }
                try await engine.withValue(of: .a) { _ in
                    self.journal.append("begun")
                    defer { self.journal.append("end request") }
                    try await self.untilCancelled()
                }
            }
            await self.journal.wait(for: "begun")
            let removal = Task { try await engine.uninstall("a") }
            try await until(engine) { $0["a"]?.state == .stopping }
            clock.advance(by: .seconds(10))
            await #expect(throws: EngineError.self) { try await request.value }
            let error = await #expect(throws: EngineError.self) { try await removal.value }
            #expect(error?.description.contains("withValue had to be cancelled") == true)
            #expect(self.journal.ends == ["end request", "end a"])
            #expect(self.journal.count("caller is cancelled: false") == 1)
        }
    }

    @Test("a loan is cancelled when its worker ends by itself, and the next worker starts after it")
    func crash() async throws {
        let (crash, end) = (Gate(), FirstResult<Void>())
        let value = Manifold(.a) {
            ClosureWorker { context in
                guard context.generation == 1 else { return await context.stop.wait() }
                await crash.pass()
                throw Verdict.bounce("crashed")
            }
        } provides: { _ in
            ""
        }
        try await withManualEngine([value]) { engine, _ in
            async let request: Void = engine.withValue(of: .a) { _ in
                crash.open()
                try? await self.untilCancelled()
                self.journal.append("cancelled")
                try await end.value()
            }
            await self.journal.wait(for: "cancelled")
            #expect(try await engine.why("a").reason.contains("waits for a request to finish"))
            end.complete(.success(()))
            try await request
            try await engine.ready(.a)
        }
    }

    @Test("the closure runs on the caller's actor, and may return a value that is not sendable")
    func isolation() async throws {
        final class Box { var text = "" }
        actor Counter {
            let box = Box()

            func read(_ engine: Engine) async throws -> String {
                let box = try await engine.withValue(of: .a) { value in
                    self.assertIsolated()
                    self.box.text = value
                    return self.box
                }
                return box.text
            }
        }
        #expect(try await withEngine([.constant(.a, "a")]) { try await Counter().read($0) } == "a")
    }

    // MARK: Leases

    @Test(
        "a lost lease cancels its loans, and with fencing it expires if one of them does not end",
        arguments: ["leader", "store"],
        [false, true]
    )
    func lostLease(name: String, isStuck: Bool) async throws {
        let (lease, end) = (TestLease(self.journal, timeAfterCancellation: nil), FirstResult<Void>())
        let store = Manifold.computed(Resource<UInt64>("store"), needs: .leader) { $0 }
        try await withManualEngine([lease.manifold(), store]) { engine, clock in
            async let request: Void = engine.withValue(of: Resource<UInt64>(name)) { _ in
                lease.lose()
                try? await self.untilCancelled()
                self.journal.append("cancelled")
                try await end.value()
            }
            await self.journal.wait(for: "cancelled")
            #expect(self.journal.lines == ["cancelled"])
            if isStuck {
                try await until(engine) { name == "store" || $0["store"]?.state == .waiting }
                clock.advance(by: .seconds(5))
                await self.journal.wait(for: "expires 1")
                try await until(engine) { $0[name]?.abandoned == 1 }
            }
            end.complete(.success(()))
            try await request
            if !isStuck { await self.journal.wait(for: "released 1") }
            try await until(engine) { $0[name]?.abandoned == 0 }
        }
    }

    @Test("no loan begins after the lease is lost, even before the engine has reacted")
    func afterLoss() async throws {
        let lease = TestLease(self.journal)
        try await withEngine([lease.manifold(), .computed(.a, needs: .leader) { _ in "" }]) { engine in
            try await engine.ready(.a)
            lease.tenure?.hasExpired.withLock { $0 = true }
            await #expect(throws: EngineError.self) { try await engine.withValue(of: .a) { $0 } }
        }
    }

    @Test("in a hand-over, a covered server answers its last request from a tenant that the leader has installed")
    func handOver() async throws {
        let lease = TestLease(self.journal)
        let server = Manifold("server", needs: .leader, .engine) { token, engine in
            try await engine.update(prefix: "north") { self.value(.a) }
            return ClosureWorker { context in
                await context.stop.wait()
                if token == 1 {
                    try await engine.withValue(of: .a.under("north")) { self.journal.append("answered \($0)") }
                }
            }
        }
        try await withEngine([.constant(self.pool, 1), lease.manifold(), server]) { engine in
            try await engine.ready(["server"])
            try await engine.ready(["north"])
            lease.request()
            await self.journal.wait(for: "released 1")
            #expect(self.journal.lines == ["answered a", "end a", "released 1"])
        }
    }
}
