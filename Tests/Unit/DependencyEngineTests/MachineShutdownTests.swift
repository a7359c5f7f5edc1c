import Logging
import Testing

@testable import DependencyEngine

@Suite struct MachineShutdownTests {
    private func chain(draining: Duration? = nil) throws -> MachineRig {
        var rig = try MachineRig([
            declare("a", draining: draining), declare("b", needs: ["a"]), declare("c", needs: ["b"]),
        ])
        rig.started("a", "b", "c")
        _ = rig.take()
        return rig
    }

    @Test("a shutdown drains all workers, and then stops them, dependents first")
    func order() throws {
        var rig = try self.chain()
        rig.send(.shutdown(.graceful))
        #expect(rig.take() == ["drain c", "drain b", "drain a", "retract c", "stop c"])
        rig.ended("c")
        rig.ended("b")
        rig.ended("a")
        #expect(rig.take() == ["retract b", "stop b", "retract a", "stop a", "finished"])
        #expect(rig.outcome == .completed)
        #expect(rig.machine.state == .stopped)
    }

    @Test("the first event of a shutdown contains its reason")
    func reasons() throws {
        func reason(_ end: (inout MachineRig) -> Void) throws -> String? {
            var rig = try self.chain()
            end(&rig)
            return rig.events.first { $0.kind == .engine && $0.engineState == .stopping }?.reason
        }
        #expect(try reason { $0.send(.shutdown(.graceful)) } == "a shutdown was requested")
        #expect(try reason { $0.send(.shutdown(.cancelled)) } == "the task that runs it was cancelled")
        #expect(try reason { $0.ended("b", error: Verdict.fatal(Broken())) } == "b has shut down the engine: broken")
    }

    @Test("no worker stops until each draining worker has finished or has reached its deadline")
    func waitsForDrain() throws {
        var rig = try self.chain(draining: .seconds(3))
        rig.send(.shutdown(.graceful))
        #expect(rig.take() == ["drain c", "drain b", "drain a"])
        #expect(rig.machine.state == .stopping)
        rig.send(.worker(rig.id("a"), generation: 1, .finishedDraining))
        #expect(rig.take() == ["retract c", "stop c"])

        rig = try self.chain(draining: .seconds(3))
        rig.send(.shutdown(.graceful))
        rig.advance(.seconds(3))
        #expect(rig.take().suffix(2) == ["retract c", "stop c"])
    }

    @Test("a shutdown does not wait for a draining worker that has ended, and does not restart it")
    func endsWhileDraining() throws {
        var rig = try self.chain(draining: .seconds(3))
        rig.send(.shutdown(.graceful))
        rig.failed("a")
        rig.advance(.seconds(5))
        rig.ended("c")
        rig.ended("b")
        #expect(!rig.take().contains { $0.hasPrefix("start") })
        #expect(rig.outcome == .completed)
    }

    @Test("a shutdown before the run ends immediately")
    func empty() throws {
        var rig = try MachineRig([declare("a")], running: false)
        rig.send(.shutdown(.graceful))
        #expect(rig.take() == ["finished"])
    }

    @Test("a shutdown ends after the time limits of its workers, and reports the workers that ignored it")
    func deadline() throws {
        let names = (0..<10).map { "m\($0)" }
        var rig = try MachineRig(
            names.indices.map { declare(names[$0], needs: $0 == 0 ? [] : [names[$0 - 1]]) }
        )
        for name in names { rig.started(name) }
        rig.send(.shutdown(.graceful))
        rig.advance(.seconds(15 * names.count))
        #expect(rig.outcome == .completed)
        #expect(names.allSatisfy { rig.node($0).abandoned.count == 1 })
        #expect(rig.events.filter { $0.kind == .abandoned }.count == 10)
        let stops = rig.take().filter { $0.hasPrefix("stop ") }
        #expect(stops.count == 10, "each is asked once")
    }

    @Test("a shutdown cancels running start functions and waits for their end")
    func starting() throws {
        var rig = try MachineRig([declare("a")])
        rig.send(.shutdown(.graceful))
        #expect(rig.take() == ["start a", "drain a", "stop a", "cancel start of a"])
        rig.ended("a", error: CancellationError())
        #expect(rig.outcome == .completed)
    }

    @Test("a cancelled engine cancels its workers, dependents first, within 5 s")
    func cancelled() throws {
        var rig = try self.chain()
        rig.send(.shutdown(.cancelled))
        #expect(rig.take() == ["retract c", "stop c", "cancel c"])
        rig.ended("c")
        #expect(rig.take() == ["retract b", "stop b", "cancel b"])
        rig.advance(.seconds(5))
        #expect(rig.outcome == .completed)
        #expect(rig.node("b").abandoned.count == 1)
    }

    @Test("a cancellation during a graceful shutdown makes it faster")
    func upgraded() throws {
        var rig = try self.chain()
        rig.send(.shutdown(.graceful))
        rig.advance(.seconds(1))
        _ = rig.take()
        rig.send(.shutdown(.cancelled))
        #expect(rig.take() == ["cancel c"])
        rig.ended("c")
        #expect(rig.take() == ["retract b", "stop b", "cancel b"])
    }

    @Test("nothing starts during a shutdown")
    func noStarts() throws {
        var rig = try MachineRig([declare("a"), declare("b"), declare("c", optional: ["b"])])
        rig.started("a")
        rig.failed("a")
        rig.send(.shutdown(.graceful))
        _ = rig.take()
        rig.advance(.seconds(2))
        #expect(!rig.take().contains { $0.hasPrefix("start ") })
    }

    @Test("an engine that has ended counts as settled, even if a manifold was waiting for its settle window")
    func settles() throws {
        var rig = try MachineRig([declare("a"), declare("b", optional: ["a"])])
        #expect(!rig.machine.isSettled)
        rig.send(.shutdown(.graceful))
        rig.ended("a", error: CancellationError())
        #expect(rig.outcome == .completed)
        #expect(rig.machine.isSettled)
    }

    @Test("a new optional input does not stop a draining worker")
    func arrivesWhileDraining() throws {
        var rig = try MachineRig([declare("a"), declare("b", optional: ["a"], draining: .seconds(5))])
        rig.advance(.milliseconds(50))
        rig.started("b")
        rig.send(.shutdown(.graceful))
        _ = rig.take()
        rig.started("a")
        rig.advance(.seconds(4))
        #expect(!rig.take().contains("stop b"))
        rig.send(.worker(rig.id("b"), generation: 1, .finishedDraining))
        #expect(rig.take().contains("stop b"))
    }

    @Test("the users of a lease that runs out during a drain stop at once")
    func asksWhileDraining() throws {
        var rig = try MachineRig([declare("a"), declare("b", needs: ["a"], draining: .seconds(5))])
        rig.started("a", "b")
        rig.send(.shutdown(.graceful))
        _ = rig.take()
        rig.send(.worker(rig.id("a"), generation: 1, .requestsBounce("lost")))
        #expect(rig.take() == ["retract b", "stop b"])
    }

    @Test("each worker gets its declared time, even after a dependent has hung")
    func declaredTime() throws {
        var rig = try MachineRig([
            declare("a", deadlines: StopDeadlines(graceful: .seconds(60))), declare("b", needs: ["a"]),
        ])
        rig.started("a", "b")
        rig.send(.shutdown(.graceful))
        rig.advance(.seconds(74))
        #expect(rig.take().suffix(3) == ["abandon b", "retract a", "stop a"])
        rig.ended("a")
        #expect(Array(rig.machine.failedStops.keys) == ["b"])
    }

    @Test("an error during a stop is logged as an error, and makes only a shutdown fail", arguments: [false, true])
    func failedStop(isShutdown: Bool) throws {
        var rig = try self.chain()
        rig.send(isShutdown ? .shutdown(.graceful) : .request(.bounce, rig.id("c")))
        rig.failed("c")
        #expect(rig.events.last { $0.kind == .stopped }?.logLevel == .error)
        #expect(rig.machine.failedStops == (isShutdown ? ["c": "broken"] : [:]))
    }

    @Test("a fatal error of a stopping or abandoned worker ends the engine", arguments: [0, 15])
    func fatalWhileStopping(seconds: Int) throws {
        var rig = try self.chain()
        rig.send(.request(.bounce, rig.id("c")))
        rig.advance(.seconds(seconds))
        rig.send(.worker(rig.id("c"), generation: 1, .failed(MachineFailure(Verdict.fatal(Broken())))))
        rig.advance(.seconds(100))
        #expect(rig.outcome == .fatal(rig.id("c"), "broken"))
    }

    @Test("a fatal error that a caller reports for a stopping worker ends the engine")
    func reportedWhileStopping() throws {
        var rig = try self.chain()
        rig.send(.request(.bounce, rig.id("c")))
        rig.send(.fail(rig.id("c"), MachineFailure(Verdict.fatal(Broken()))))
        rig.advance(.seconds(100))
        #expect(rig.outcome == .fatal(rig.id("c"), "broken"))
    }

    @Test("the dependents of a lost permit are cancelled at once, also while they drain", arguments: [false, true])
    func cancelledDependents(isDraining: Bool) throws {
        var rig = try self.chain(draining: .seconds(60))
        if isDraining { rig.send(.shutdown(.graceful)) }
        rig.send(.requestsBounce("the lease was lost"), from: "a")
        for name in ["b", "c"] { rig.send(.lostPermit, from: name) }
        #expect(rig.take().filter { $0.hasPrefix("cancel") } == ["cancel b", "cancel c"])
    }

    @Test("a cycle stops after its deferred and live users, and before its own providers")
    func softInputs() throws {
        var rig = try MachineRig([
            declare("disk"), declare("hub", deferred: ["raft", "disk"]), declare("raft", needs: ["hub"]),
            declare("cache", deferred: ["hub"]), declare("http", after: ["cache"]),
        ])
        rig.started("disk", "hub", "raft", "cache", "http")
        rig.send(.shutdown(.graceful))
        #expect(rig.report["cache"]?.reason?.hasSuffix("waits for http to finish") == true)
        for name in ["http", "cache", "raft", "hub", "disk"] {
            #expect(rig.take().filter { $0.hasPrefix("stop") } == ["stop \(name)"])
            rig.ended(name)
        }
        #expect(rig.outcome == .completed)
    }
}
