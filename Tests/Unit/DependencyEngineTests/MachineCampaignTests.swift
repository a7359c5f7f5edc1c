import Testing

@testable import DependencyEngine

@Suite struct MachineCampaignTests {
    private let leader = declare("leader", readiness: .signalled).with(\.form, .permit)

    /// Returns a machine in which `leader` holds a lease of 30 s.
    private func leading(_ workers: Manifold...) throws -> MachineRig {
        var rig = try MachineRig([self.leader] + workers)
        self.win(&rig)
        return rig
    }

    private func win(_ rig: inout MachineRig) {
        rig.started("leader")
        rig.send(.holdsPermit, from: "leader")
        rig.signalReady("leader")
        rig.send(.stepsDown(after: .seconds(30)), from: "leader")
    }

    private func worker(_ name: String, needs: [String] = ["leader"], budget: Int? = nil, isJob: Bool = false)
        -> Manifold
    {
        declare(
            name,
            needs: needs,
            readiness: isJob ? .signalled : .started,
            policy: .exact(budget: budget),
            isJob: isJob
        )
    }

    /// Lets each start of these workers fail. Returns after how many seconds the leader has stepped down.
    private func fail(_ names: String..., for seconds: Int = 300, in rig: inout MachineRig) -> Int? {
        for second in 0...seconds {
            for name in names where rig.state(name) == .starting { rig.failed(name) }
            rig.advance(.zero)
            if rig.state("leader") != .ready { return second }
            rig.advance(.seconds(1))
        }
        return nil
    }

    @Test("the leader steps down after one duration, and with a penalty", arguments: ["scheduler", "database"])
    func failing(name: String) throws {
        var rig = try self.leading(
            self.worker("database", needs: []),
            self.worker("takeover", isJob: true),
            self.worker("scheduler", needs: ["takeover", "database"])
        )
        rig.started("takeover")
        rig.signalReady("takeover")
        if name == "scheduler" { rig.started("database") }
        #expect(self.fail(name, in: &rig) == 30)
        #expect(rig.node("leader").stopFollowsFailure)
        rig.ended("takeover", "leader")
        #expect(rig.report["leader"]?.degraded?.hasSuffix("can start; \(name): broken") == true)
        rig.advance(.seconds(1))
        if name == "database" { rig.started("database") }
        rig.advance(.zero)
        #expect(rig.state("leader") == .starting && rig.report["leader"]?.degraded == nil)
    }

    @Test("a working tenant, an operator's park, or the lack of workers keeps the lease", arguments: 0...2)
    func keeping(kind: Int) throws {
        var rig = try self.leading(self.worker("north"), self.worker("south", isJob: kind == 2))
        rig.started("south")
        if kind == 1 {
            rig.send(.request(.park, rig.id("south")))
            rig.ended("south")
        } else if kind == 2 {
            rig.signalReady("south")
            rig.failed("north")
            try rig.update(removing: ["north"])
        }
        #expect(self.fail(kind == 2 ? "south" : "north", in: &rig) == nil)
    }

    @Test("a long attempt after some failures is not interrupted, unless it fails too")
    func longAttempt() throws {
        var rig = try self.leading(self.worker("migration", isJob: true))
        #expect(self.fail("migration", for: 2, in: &rig) == nil)
        rig.started("migration")
        rig.advance(.seconds(3_600))
        #expect(rig.state("leader") == .ready)
        rig.failed("migration")
        rig.advance(.zero)
        #expect(rig.state("leader") == .stopping)
    }

    @Test("a periodic worker counts as failing while its last round has failed", arguments: [false, true])
    func periodic(recovers: Bool) throws {
        var rig = try self.leading(self.worker("task").with(\.form, .periodic))
        rig.started("task")
        rig.send(.awaitsRounds(Cadence(interval: .seconds(10))), from: "task")
        var count = 0
        for _ in 0..<100 where rig.state("leader") == .ready {
            rig.advance(.seconds(1))
            guard rig.take().contains("round of task") else { continue }
            count += 1
            rig.send(.roundEnded(recovers && count % 3 == 0 ? nil : MachineFailure(Broken())), from: "task")
        }
        #expect((rig.state("leader") == .ready) == recovers)
    }

    @Test(
        "a host steps down at once if all its workers are parked, and campaigns again when one may start",
        arguments: 0...1
    )
    func parked(remedy: Int) throws {
        var rig = try self.leading(self.worker("scheduler", budget: 2), self.worker("mailer", needs: ["scheduler"]))
        #expect(self.fail("scheduler", in: &rig) == 1)
        rig.ended("leader")
        rig.advance(.seconds(3_600))
        #expect(rig.report["leader"]?.reason?.hasSuffix("can start; scheduler: broken") == true)
        if remedy == 0 {
            rig.send(.request(.resume, rig.id("scheduler")))
        } else {
            try rig.install([self.worker("new")])
        }
        rig.advance(.zero)
        #expect(rig.state("leader") == .starting)
    }

    @Test("a quarantine and a verdict count like the park of a policy, and a ready value does not hide them")
    func otherParks() throws {
        var rig = try self.leading(
            self.worker("client").with(\.form, .value),
            self.worker("plugin").with(\.parkReason, "quarantined"),
            self.worker("mailer", needs: ["client"])
        )
        rig.started("client")
        rig.ended("mailer", error: Verdict.park("no password"))
        rig.advance(.zero)
        rig.ended("client", "leader")
        #expect(rig.state("leader") == .waiting && rig.machine.obstacle(to: rig.id("leader")) != nil)
    }

    @Test("an operator's park ends a campaign, and the worker's resumption begins another")
    func parkedStandby() throws {
        var rig = try MachineRig([self.leader, self.worker("scheduler")])
        rig.send(.standby, from: "leader")
        rig.send(.request(.park, rig.id("scheduler")))
        rig.advance(.zero)
        rig.ended("leader")
        #expect(rig.state("leader") == .waiting)
        rig.send(.request(.resume, rig.id("scheduler")))
        rig.advance(.zero)
        #expect(rig.state("leader") == .starting)
    }

    @Test("a host campaigns without a missing input only if a covered job may install it", arguments: [false, true])
    func missingInput(canInstall: Bool) throws {
        let job = self.worker("setup", isJob: true).with(\.needsEngine, canInstall)
        let rig = try MachineRig([self.leader, job, self.worker("scheduler", needs: ["leader", "database"])])
        #expect(rig.state("leader") == (canInstall ? .starting : .waiting))
    }

    @Test("among jobs, one that was done does not make the host campaign for one that is parked")
    func onlyJobs() throws {
        var rig = try self.leading(self.worker("first", isJob: true), self.worker("second", budget: 1, isJob: true))
        rig.started("first")
        rig.signalReady("first")
        #expect(self.fail("second", in: &rig) == 0)
        rig.ended("first", "leader")
        #expect(rig.state("leader") == .waiting)
    }

    @Test("a lease still ends the park of a worker that has run without it")
    func parkWithoutLease() throws {
        var rig = try MachineRig([
            self.leader, declare("flag", deferred: ["leader"]), self.worker("scheduler", needs: ["leader", "flag"]),
        ])
        rig.ended("flag", error: Verdict.park("not the leader"))
        rig.advance(.seconds(1))
        self.win(&rig)
        #expect(rig.state("flag") == .starting)
    }

    @Test("a repair reaches a parked worker through a covered value that waits for the lease", arguments: 0...2)
    func repairWithoutLease(kind: Int) throws {
        let client = self.worker("client", needs: ["leader", "database"]).with(\.form, .value)
        var rig = try self.leading(declare("database"), client, self.worker("mailer", needs: ["client"], budget: 1))
        rig.started("database", "client")
        #expect(self.fail("mailer", in: &rig) == 0)
        rig.ended("client", "leader")
        #expect(rig.state("leader") == .waiting)
        if kind == 2 {
            try rig.update(removing: ["client"], installing: [client])
        } else {
            rig.send(.request(.bounce, rig.id(kind == 0 ? "client" : "database")))
        }
        if kind == 1 {
            rig.ended("database")
            rig.started("database")
        }
        rig.advance(.zero)
        #expect(rig.state("leader") == .starting)
    }

    @Test("a worker that also runs without the lease passes on no repair when it loses or gets it")
    func optionalLease() throws {
        let mailer = declare(
            "mailer",
            needs: ["leader", "server"],
            policy: RestartPolicy(firstDelay: .seconds(50), jitter: 0)
        )
        var rig = try self.leading(declare("server", optional: ["leader"]), mailer, self.worker("other"))
        rig.started("server", "other")
        rig.failed("mailer")
        rig.send(.requestsBounce("lost"), from: "leader")
        rig.ended("server", "other", "leader")
        rig.advance(.seconds(1))
        rig.started("server")
        self.win(&rig)
        rig.advance(.seconds(1))
        rig.ended("server")
        rig.started("server")
        #expect(rig.node("server").generation == 3 && rig.retryIn("mailer") == .seconds(48))
    }

    @Test("a worker that was not selected does not count, even if its park was saved")
    func unselected() throws {
        let scheduler = self.worker("scheduler").with(\.startsOnRequest, true).with(\.parkReason, "stopped")
        #expect(
            try MachineRig([self.leader, scheduler, self.worker("migrate", isJob: true)]).state("leader") == .starting
        )
    }

    @Test("one copy that may start is enough for a worker that requires any of them")
    func copies() throws {
        var web = self.worker("web")
        web.edges.append(InputEdge(name: "copies", kind: .required, valueType: Void.self, isGroup: true))
        let parked = declare("first", joins: ["copies"]).with(\.parkReason, "stopped")
        #expect(
            try MachineRig([self.leader, web, parked, declare("second", joins: ["copies"])]).state("leader")
                == .starting
        )
    }

    @Test("an input that is needed only at the start cannot be a leadership", arguments: [false, true])
    func after(isLeaderFirst: Bool) throws {
        let both = [self.leader, declare("scheduler", after: ["leader"])]
        var rig = try MachineRig([both[isLeaderFirst ? 0 : 1]])
        let error = #expect(throws: EngineError.self) { try rig.install([both[isLeaderFirst ? 1 : 0]]) }
        #expect(error?.description.contains("remove .after") == true)
    }

    @Test(
        "a host waits for one duration if the parked workers end with its tenure, or for an operator",
        arguments: [false, true]
    )
    func parkedTenants(isResumed: Bool) throws {
        var rig = try self.leading()
        let plan = try rig.machine.plan(
            [self.worker("tenant", budget: 1)],
            owner: .runTime,
            replacing: GraphPlan(tenures: Array(rig.machine.tenures.keys))
        )
        _ = rig.machine.apply(plan, now: rig.now)
        rig.advance(.zero)
        #expect(self.fail("tenant", in: &rig) == 0)
        rig.ended("leader")
        rig.advance(.seconds(29))
        #expect(rig.state("leader") == .backingOff)
        if isResumed {
            try rig.install([self.worker("new")])
            rig.send(.request(.resume, rig.id("new")))
        }
        rig.advance(.seconds(isResumed ? 0 : 1))
        #expect(rig.state("leader") == .starting)
    }

    @Test("a periodic worker counts as failing if each of its rounds hangs until the worker fails")
    func hangingRounds() throws {
        var rig = try self.leading(self.worker("task").with(\.form, .periodic))
        for second in 0..<70 where rig.state("leader") == .ready {
            if rig.state("task") == .starting {
                rig.started("task")
                rig.send(.awaitsRounds(Cadence(interval: .seconds(10))), from: "task")
            } else if second % 20 == 0, rig.state("task") == .ready {
                rig.send(.fail(rig.id("task"), MachineFailure(kind: .failed, message: "stuck")))
                rig.ended("task")
            }
            rig.advance(.seconds(1))
        }
        #expect(rig.state("leader") == .stopping)
    }
}
