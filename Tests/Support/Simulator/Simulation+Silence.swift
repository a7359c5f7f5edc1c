import HoldfastHolding
import HoldfastUtilities

// Runs the client's rule for silent controllers in the simulated programs. A controller is silent if it is down, if the
// program has lost it, or during a pause of its connection. After a pause, the controller receives the first attempt of
// an operation that the program may have repeated elsewhere.
extension Simulation {
    func beginCall(_ attempt: LeaseHolding.Attempt, on dial: ControllerSearch.Dial, _ program: SimulatedProgram) {
        guard !attempt.mayWait else { return }
        if self.now < self.healAt, self.random.chance(permille: 50) {
            program.pause = (Int(dial.address) ?? 0, min(self.now + self.random.pick(100...3_000), self.healAt))
        }
        program.urgentAttempts[attempt.number] = dial
        program.detectors[dial, default: SilenceDetector(roundTrip: .zero)].callBegan(now: self.time(of: program))
    }

    /// Returns the connection of the attempt, if the attempt was urgent and had no answer yet.
    @discardableResult
    func endCall(_ attempt: LeaseHolding.Attempt, _ program: SimulatedProgram) -> ControllerSearch.Dial? {
        guard let dial = program.urgentAttempts.removeValue(forKey: attempt.number) else { return nil }
        program.detectors[dial]?.callEnded()
        return dial
    }

    /// Returns the answer that the program's `LeaseHolding` gets. Returns nil for the second answer to an attempt.
    func accept(_ answer: LeaseHolding.Answer, to attempt: LeaseHolding.Attempt, _ program: SimulatedProgram)
        -> LeaseHolding.Answer?
    {
        if let dial = self.endCall(attempt, program) { self.recordResponse(on: dial, program) }
        guard let isAnswered = program.repeatedAttempts[attempt.number] else { return answer }
        guard !isAnswered else { return nil }
        program.repeatedAttempts[attempt.number] = true
        guard case .failed(let reason, let retryAfter, _) = answer else { return answer }
        return .failed(reason, retryAfter: retryAfter, mayBeApplied: true)
    }

    func recordResponse(on dial: ControllerSearch.Dial, _ program: SimulatedProgram) {
        let wasSilent = program.detectors[dial]?.isSilent == true
        program.detectors[dial]?.responded(now: self.time(of: program))
        if wasSilent { self.search(program, .silenceChanged(dial, isSilent: false)) }
    }

    func checkSilence(_ program: SimulatedProgram) {
        guard let dial = program.search.current, let controller = program.controller else { return }
        switch program.detectors[dial]?.check(now: self.time(of: program)) {
        case .ping where self.reaches(controller, program):
            self.queue.schedule(.program(program.index, .pingAnswered(dial)), at: self.arrival(at: controller, program))
        case .reportSilence where self.options.sabotage != .keepController:
            self.report.totals[.silentControllers] += 1
            self.search(program, .silenceChanged(dial, isSilent: true))
        case .ping, .reportSilence, nil: break
        }
    }

    func repeatCalls(of silent: ControllerSearch.Dial, on other: ControllerSearch.Dial, _ program: SimulatedProgram) {
        let now = self.time(of: program)
        for attempt in program.attempts where program.urgentAttempts[attempt.number] == silent {
            // The call has timed out if its time limit and another second have passed.
            guard now < attempt.sent + attempt.timeout + .seconds(1), let operation = program.operations[attempt.number]
            else { continue }
            guard program.retries.spend(now: now) else { return }
            self.report.totals[.callsRepeatedAfterSilence] += 1
            program.repeatedAttempts[attempt.number] = false
            self.endCall(attempt, program)
            self.beginCall(attempt, on: other, program)
            self.transmit(operation, of: program, to: Int(other.address) ?? 0)
        }
    }

    /// When a message that the program sends now arrives at the controller.
    func arrival(at controller: Int, _ program: SimulatedProgram) -> UInt64 {
        max(self.arrival(), program.pause.controller == controller ? program.pause.end : 0)
    }

    private func time(of program: SimulatedProgram) -> Uptime { .milliseconds(program.clock.reading(at: self.now)) }
}
