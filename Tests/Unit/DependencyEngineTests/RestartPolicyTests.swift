import Testing

@testable import DependencyEngine

@Suite struct RestartPolicyTests {
    @Test("an invalid restart policy is rejected with the reason, and nothing is installed")
    func refusals() throws {
        let policies: [(RestartPolicy, String)] = [
            (RestartPolicy(firstDelay: .seconds(-1)), "first delay"),
            (RestartPolicy(maximumDelay: .seconds(-1)), "maximum delay"),
            (RestartPolicy(healthyAfter: .seconds(-1)), "healthy time"),
            (RestartPolicy(factor: 0.5), "factor"), (RestartPolicy(factor: -2), "factor"),
            (RestartPolicy(factor: .nan), "factor"), (RestartPolicy(factor: .infinity), "factor"),
            (RestartPolicy(jitter: -0.1), "jitter"), (RestartPolicy(jitter: 1.1), "jitter"),
            (RestartPolicy(jitter: .nan), "jitter"), (RestartPolicy(budget: 0), "budget"),
            (RestartPolicy(budget: -1), "budget"), (RestartPolicy(exhausted: .endEngine(code: 1)), "budget"),
        ]
        for (policy, word) in policies {
            var rig = try MachineRig()
            let error = #expect(throws: EngineError.self) {
                try rig.install([declare("good"), declare("bad", policy: policy)])
            }
            #expect(error?.description.contains(word) == true)
            #expect(error?.description.contains("manifold bad declared at Graph/bad.swift:1") == true)
            #expect(rig.machine.ids.isEmpty)
        }
    }

    @Test("invalid deadlines are rejected")
    func deadlines() throws {
        let soon = Duration.seconds(-1)
        let late = declare("late", startDeadline: soon)
        let instant = declare("instant", startDeadline: .zero)
        let declarations = [
            late, instant, declare("stop", deadlines: StopDeadlines(graceful: soon)),
            declare("cancel", deadlines: StopDeadlines(cancelled: soon)), declare("drain", draining: soon),
        ]
        for declaration in declarations {
            var rig = try MachineRig()
            #expect(throws: EngineError.self) { try rig.install([declaration]) }
        }
    }

    @Test("extreme restart policies do not overflow")
    func extremes() throws {
        let longest = Duration.seconds(Int64.max)
        let policy = RestartPolicy(firstDelay: longest, factor: 1e300, maximumDelay: longest, healthyAfter: longest)
        var rig = try MachineRig([declare("a", policy: policy)])
        rig.failed("a")
        #expect(try #require(rig.retryIn("a")) > .seconds(1_000_000_000))
        #expect((rig.report["a"]?.retryInMilliseconds ?? 0) > 1_000_000_000_000)
    }

    @Test("RestartPolicy.never parks the manifold after the first failure")
    func never() throws {
        var rig = try MachineRig([declare("a", policy: .never)])
        rig.failed("a")
        #expect(rig.state("a") == .parked)
        rig.send(.request(.resume, rig.id("a")))
        #expect(rig.state("a") == .starting)
        rig.failed("a")
        #expect(rig.state("a") == .parked)
    }

    @Test("the longest delays keep their jitter")
    func longestDelay() {
        let delays = [0, 0.5, 1].map { RestartPolicy.standard.delay(failures: 30, random: $0) }
        #expect(delays == [.seconds(48), .seconds(54), .seconds(60)])
    }
}
