import HoldfastSimulator
import Testing

/// Checks that the simulation detects errors. Each test breaks one rule on purpose.
@Suite struct SabotageTests {
    @Test("a vote that is lost in a crash is detected")
    func forgetVote() throws {
        let violation = try #require(self.caught(.forgetVote))
        #expect(violation.contains("voted twice") || violation.contains("both lead term"))
    }

    @Test("a controller that starts with a damaged log is detected")
    func ignoreDamage() {
        let isDetected = (1...100 as ClosedRange<UInt64>).contains { seed in
            var options = SimulationOptions(seed: seed, controllers: 3, virtualSeconds: 30, sabotage: .ignoreDamage)
            options.changesMembers = true
            return Simulation.run(options).violation != nil
        }
        #expect(isDetected)
    }

    @Test("a write that is reported too early is detected")
    func reportEarly() throws {
        _ = try #require(self.caught(.reportEarly, controllers: 1))
        _ = try #require(self.caught(.reportEarly, controllers: 3))
    }

    @Test("guarantee 2: a lease clock that runs too fast is detected")
    func hastyClock() throws {
        #expect(try #require(self.caught(.hastyClock)).contains("guarantee 2"))
    }

    @Test("guarantee 2: a holder that counts its time from the reply is detected")
    func carelessHolder() throws {
        #expect(try #require(self.caught(.carelessHolder)).contains("guarantee 2"))
    }

    @Test("guarantee 2: a client that keeps a lost lease because its session goes on is detected")
    func ignoreSessionVersion() throws {
        #expect(try #require(self.caught(.ignoreSessionVersion)).contains("guarantee 2"))
    }

    @Test("guarantee 3: an operation that is applied twice is detected")
    func forgetResults() throws {
        let violation = try #require(self.caught(.forgetResults))
        let words = ["when repeated", "should have expired", "resolved to never", "instead of", "when it", "ends at"]
        #expect(words.contains { violation.contains($0) }, "\(violation)")
    }

    @Test("guarantee 3: a resolve that blocks the wrong operation is detected")
    func resolveOther() throws {
        #expect(try #require(self.caught(.resolveOther)).contains("guarantee 3"))
    }

    @Test("guarantee 3: a leader that reports unknown outcomes as never is detected")
    func hurriedNever() throws {
        #expect(try #require(self.caught(.hurriedNever)).contains("reported as never applied"))
    }

    @Test("extensions that are too short are detected")
    func ignoreDurationPercent() throws {
        #expect(try #require(self.caught(.ignoreDurationPercent)).contains("was granted"))
    }

    @Test(
        "a lease clock that lags behind its leader is detected",
        arguments: [Sabotage.laggingClock, .failingProposals]
    )
    func laggingClock(sabotage: Sabotage) throws {
        #expect(try #require(self.caught(sabotage)).contains("lags"))
    }

    @Test("guarantee 1: a held lease that is granted to another holder is detected")
    func grantHeld() throws {
        #expect(try #require(self.caught(.grantHeld)).contains("guarantee 1"))
    }

    @Test("guarantee 4: a pinned lease that expires is detected")
    func expirePinned() throws {
        #expect(try #require(self.caught(.expirePinned)).contains("guarantee 4"))
    }

    @Test(
        "faults of programs that use the client library are detected",
        arguments: [
            (Sabotage.omitInstance, "is not new"), (.forgetRelease, "abandoned"), (.keepController, "lost its lease"),
            (.claimWholeDuration, "has not seen a grant"),
        ]
    )
    func programs(sabotage: Sabotage, message: String) {
        let isDetected = (1...100 as ClosedRange<UInt64>).contains { seed in
            let options = SimulationOptions(
                seed: seed,
                controllers: 3,
                virtualSeconds: 40,
                sabotage: sabotage,
                runsPrograms: true
            )
            return Simulation.run(options).violation?.description.contains(message) == true
        }
        #expect(isDetected)
    }

    /// Runs the simulation with up to 100 seeds, and returns the first violation that it finds.
    private func caught(_ sabotage: Sabotage, controllers: Int? = nil) -> String? {
        for seed in 1...100 as ClosedRange<UInt64> {
            let options = SimulationOptions(
                seed: seed,
                controllers: controllers,
                virtualSeconds: 30,
                sabotage: sabotage
            )
            if let violation = Simulation.run(options).violation { return violation.description }
        }
        return nil
    }
}
