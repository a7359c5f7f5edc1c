import HoldfastConsensus
import HoldfastHolding
import HoldfastLeases
import HoldfastUtilities

/// A simulated process that holds a lease with the client library.
///
/// It uses the library's `LeaseHolding` and `ControllerSearch`, and uses the lease for exactly as long as they allow.
/// When the process ends, a new one with the same holder name begins.
final class SimulatedProgram {
    enum Event {
        case timer(number: Int)
        case reply(OperationID, Simulation.Reply)
        case input(LeaseHolding.Event)
        case session(SimulatedSession.Event)
        case search(ControllerSearch.Event)
        /// A program that waits for its lease checks whether its controller still answers. `wait` is the value of
        /// `waitNumber` when the check was scheduled.
        case ping(wait: Int)
        /// A controller has answered a ping that the connection's `SilenceDetector` has asked for.
        case pingAnswered(ControllerSearch.Dial)
        /// The client's claim for another lease has been answered. That claim uses the same queue, `claims`, as the
        /// claim for the program's own lease.
        case otherClaimEnded
    }

    /// The origin of a queued claim: `own` for the program's lease, and `other` for any other lease that is claimed
    /// through the same client.
    enum Contender { case own, other }

    /// A lease that programs hold for a longer duration than their first claim may request. A holder reaches the full
    /// duration only by extending the lease.
    static let longLease = LeaseKey(namespace: "lease", model: "simulated", name: "long-job")

    let index: Int
    let holder: Holder
    let key: LeaseKey
    let terms: HoldingTerms
    let clock: SimulatedClock
    var holding: LeaseHolding
    /// The other leases that the program holds through its session. This is set only if the program's own lease is a
    /// session (a lease that keeps other leases alive), and only once the program holds it.
    var session: SimulatedSession?
    var latency = LatencyEstimate()
    var claims = ClaimQueue<Contender>(limits: 1...1)
    /// Whether a claim for another lease is in progress, or waits in `claims`.
    var hasOtherClaim = false
    /// All requests that the program has attempted. The index of each attempt is part of its operation's id.
    var attempts: [LeaseHolding.Attempt] = []
    /// The operations that the program has sent, by the number of their attempt.
    var operations: [Int: LeaseOperation] = [:]
    var wait: LeaseHolding.Wait?
    var waitNumber = 0
    /// Identifies the holder after which this program has last asked to get the lease. `token` is that holder's fencing
    /// token, and `lastSeen` is the last virtual time at which the lease still had this token.
    var standbyFor: (token: UInt64, lastSeen: UInt64)?
    var timerNumber = 0
    /// Chooses the controller to which the program connects. The simulated address of each controller is its index.
    var search: ControllerSearch
    /// The time that a TLS handshake and a log-in take in addition to the delays of the network, in milliseconds.
    let handshakeTime: UInt64
    /// The attempts that wait for a connection.
    var unsent: [LeaseHolding.Attempt] = []
    /// The connection of the latest attempt.
    var latestConnection: ControllerSearch.Dial?
    var detectors: [ControllerSearch.Dial: SilenceDetector] = [:]
    /// The unanswered attempts that may not wait, with their connections, by the number of the attempt.
    var urgentAttempts: [Int: ControllerSearch.Dial] = [:]
    /// The numbers of the attempts that were also sent to a second controller, and whether one of the two has answered.
    var repeatedAttempts: [Int: Bool] = [:]
    var retries = RetryBudget()
    /// This controller receives the program's messages only from the virtual time `end` on.
    var pause: (controller: Int, end: UInt64) = (0, 0)
    /// A controller that does not answer this program.
    var lostController: Int?
    var frozenUntil: UInt64 = 0
    var isKilled = false
    /// The numbers of this program's requests to become the lease's next holder that have no final answer yet. The
    /// cluster may still apply these requests after the program has withdrawn its claim.
    var openStandbyClaims: Set<Int> = []
    var hasSeenGrant = false
    /// When the program was cancelled or killed, or when it lost the lease.
    var endedAt: UInt64?
    /// The lease that the program currently uses: its fencing token, when the program sent the latest successful
    /// request, and until when the program may use the lease. Both times are virtual.
    var tenure: (token: UInt64, requestedAt: UInt64, safeUntil: UInt64)?

    init(
        index: Int,
        name: String,
        key: LeaseKey,
        controllers: Int,
        claimsWholeDuration: Bool,
        now: UInt64,
        random: inout SeededGenerator
    ) {
        self.index = index
        self.holder = Holder(name, instance: "run-\(index)")
        self.key = key.isSession ? LeaseKey(namespace: key.namespace, model: key.model, name: "run-\(index)") : key
        var terms = HoldingTerms(duration: .seconds(key == Self.longLease ? 45 : random.choose([2, 5, 5, 8, 12])))
        if claimsWholeDuration { terms.longestClaim = terms.duration }
        terms.claimsDirectly = random.chance(permille: 800)
        self.terms = terms
        self.clock = SimulatedClock(random: &random)
        self.holding = LeaseHolding(
            terms: self.terms,
            waiting: random.choose([nil, nil, .zero, .seconds(2)]),
            seed: random.next(),
            now: .milliseconds(self.clock.reading(at: now))
        )
        self.search = ControllerSearch(addresses: (0..<controllers).map { "\($0)" }, seed: random.next())
        self.handshakeTime = terms.duration >= .seconds(8) && random.chance(permille: 300) ? 1_200 : 0
    }

    /// The index of the controller that the program uses.
    var controller: Int? { self.search.current.flatMap { Int($0.address) } }

    var detector: SilenceDetector? { self.search.current.flatMap { self.detectors[$0] } }

    var isStandby: Bool { self.standbyFor.map { self.wait == .changed(since: $0.token) } ?? false }

    /// Converts a time on the program's clock to virtual time, rounded up.
    func virtualTime(_ time: Uptime) -> UInt64 { self.clock.time(of: UInt64(time.wholeMilliseconds) + 1) }
}

extension Simulation {
    /// The virtual time by which the cluster has recovered from its faults. The simulated programs still have faults of
    /// their own after this time.
    var healthyAt: UInt64 { self.healAt + 5_000 }

    /// The deadline (`notAfter`) for a new operation of a program. It is based on the cluster's newest global time,
    /// which the program could have received from any controller. The program's current controller can be far behind
    /// that time.
    var timeLimitOfPrograms: GlobalTime { max(self.leases.globalTime, .startOfTests).advanced(byMilliseconds: 10_000) }

    func startPrograms() {
        for number in 0..<2 { self.startProgram("program-\(number)", SimulatedProgram.longLease) }
        for _ in 0..<3 where self.options.sabotage != .omitInstance {
            self.startProgram("sessions", LeaseKey(namespace: LeaseNamespace.session, model: "simulated", name: "any"))
        }
        for number in 0..<6 {
            self.startProgram(
                "program-\(number % 2)",
                LeaseKey(namespace: "lease", model: "simulated", name: "job-\(number / 2)")
            )
        }
    }

    private func startProgram(_ name: String, _ key: LeaseKey) {
        let (index, start) = (self.programs.count, self.now + self.random.pick(1...500))
        self.programs.append(
            SimulatedProgram(
                index: index,
                name: name,
                key: key,
                controllers: self.controllers.count,
                claimsWholeDuration: self.options.sabotage == .claimWholeDuration,
                now: start,
                random: &self.random
            )
        )
        self.queue.schedule(.program(index, .timer(number: 0)), at: start)
    }

    func handle(_ event: SimulatedProgram.Event, _ program: SimulatedProgram) throws(Violation) {
        guard !program.isKilled, !program.holding.hasEnded, self.now < self.quietAt else { return }
        guard self.now >= program.frozenUntil else {
            return self.queue.schedule(.program(program.index, event), at: program.frozenUntil)
        }
        switch event {
        case .timer(let number):
            guard number == program.timerNumber else { return }
            self.checkSilence(program)
            self.search(program, .timer)
            try self.drive(program, .timer)
        case .search(let event):
            self.search(program, event)
            try self.drive(program, .timer)
        case .session(let event): return try self.handle(event, inSessionOf: program)
        case .reply(let id, let reply) where id.low >= SimulatedSession.firstID:
            return try self.handle(
                .answer(attempt: Int(id.low - SimulatedSession.firstID), reply.answer),
                inSessionOf: program
            )
        case .reply(let id, let reply):
            let attempt = program.attempts[Int(id.low)]
            guard let answer = self.accept(reply.answer, to: attempt, program) else { return }
            if case .granted = answer { program.hasSeenGrant = true }
            if !answer.mayBeAppliedLater { program.openStandbyClaims.remove(attempt.number) }
            let now = Duration.milliseconds(program.clock.reading(at: self.now))
            program.latency.record(answer, sent: attempt.sent, now: now)
            program.holding.latency = program.latency.usual(now: now)
            program.holding.lastResult = program.latency.lastResult
            let sharedRenewal = reply.sharedRenewal.map { Duration.milliseconds($0) }
            if sharedRenewal != nil { self.report.totals[.sharedRenewals] += 1 }
            try self.drive(program, .answered(attempt, answer, sharedRenewal: sharedRenewal))
        case .pingAnswered(let dial):
            self.recordResponse(on: dial, program)
            return try self.drive(program, .timer)
        case .input(let input): try self.drive(program, input)
        case .otherClaimEnded:
            program.hasOtherClaim = false
            return self.setDemand(.idle, of: .other, program)
        case .ping(let number):
            guard number == program.waitNumber, program.isStandby else { return }
            self.ping(program)
            try self.drive(program, .timer)
        }
        // Choose a random fault after each step. While a program releases its lease, the only possible fault is the
        // loss of its controller.
        let isRunning = program.endedAt == nil
        switch self.random.below(100) {
        case 0..<7 where isRunning:
            self.report.totals[.cancelledPrograms] += 1
            self.end(program)
            if self.options.sabotage != .forgetRelease { try self.drive(program, .release) }
        case 7..<9 where isRunning:
            self.report.totals[.killedPrograms] += 1
            if program.isStandby { self.report.totals[.failedStandbys] += 1 }
            self.end(program)
            program.isKilled = true
        case 9..<12 where isRunning:
            self.report.totals[.frozenPrograms] += 1
            if program.isStandby { self.report.totals[.failedStandbys] += 1 }
            program.frozenUntil = self.now + self.random.pick(100...8_000)
        case 12..<25 where self.controllers.count > 1 && program.lostController == nil:
            self.report.totals[.lostControllers] += 1
            program.lostController = program.controller
        default: break
        }
    }

    /// Makes a program that waits for its lease switch to another controller, if its current controller does not answer
    /// or cannot serve requests.
    private func ping(_ program: SimulatedProgram) {
        if let dial = program.search.current, let index = program.controller,
            index == program.lostController || self.controllers[index].node?.health.canServe != true
        {
            self.search(program, .broken(dial))
        }
        self.search(program, .needed)
        self.schedulePing(program)
    }

    private func schedulePing(_ program: SimulatedProgram) {
        guard program.isStandby, self.options.sabotage != .omitPings else { return }
        let time = self.now + UInt64(program.terms.longestSilence.wholeMilliseconds)
        self.queue.schedule(.program(program.index, .ping(wait: program.waitNumber)), at: time)
    }

    private func end(_ program: SimulatedProgram) {
        guard program.endedAt == nil else { return }
        (program.endedAt, program.tenure) = (self.now, nil)
        self.startProgram(program.holder.name, program.key)
    }

    private func drive(_ program: SimulatedProgram, _ event: LeaseHolding.Event) throws(Violation) {
        if !program.hasOtherClaim, self.random.chance(permille: 150) {
            program.hasOtherClaim = true
            self.setDemand(.waiting(.newcomer), of: .other, program)
        }
        program.holding.mayClaim = program.claims.mayClaim(.own)
        for action in program.holding.handle(event, now: .milliseconds(program.clock.reading(at: self.now))) {
            switch action {
            case .send(let attempt):
                if attempt.needsAnotherController, self.options.sabotage != .keepController,
                    let connection = program.latestConnection.take()
                {
                    self.search(program, .leave(connection))
                }
                if case .resolve(let number) = attempt.request { program.unsent.removeAll { $0.number == number } }
                if attempt.request == .revoke { program.unsent.removeAll() }
                program.unsent.append(attempt)
                self.search(program, .needed)
            case .wait(let wait):
                program.wait = wait
                program.waitNumber += 1
                self.schedulePing(program)
            case .hold(let token, let safeUntil, let version):
                // The time for which the program may use the lease counts from its request. So if the program is frozen
                // before the answer arrives, it loses that time too.
                let requestedAt =
                    if case .answered(let attempt, _, _) = event { program.virtualTime(attempt.sent) } else { self.now }
                try self.use(token, requestedAt: requestedAt, until: program.virtualTime(safeUntil), program)
                if program.key.isSession { try self.extendSession(of: program, until: safeUntil, version: version) }
            case .lose:
                try self.checkLoss(program)
                self.end(program)
            case .giveUp: self.end(program)
            case .end(let isFree):
                if isFree, program.openStandbyClaims.isEmpty { program.standbyFor = nil }
                self.end(program)
            case .reportRevoking: break
            }
        }
        self.setDemand(program.holding.claimDemand, of: .own, program)
        if case .waiting = program.holding.claimDemand { self.report.totals[.delayedClaims] += 1 }
        let deadlines = [program.holding.deadline, program.search.deadline, program.detector?.deadline]
        guard let deadline = deadlines.compactMap(\.self).min() else { return }
        program.timerNumber += 1
        self.queue.schedule(
            .program(program.index, .timer(number: program.timerNumber)),
            at: max(program.virtualTime(deadline), self.now)
        )
    }

    private func setDemand(_ demand: ClaimDemand, of contender: SimulatedProgram.Contender, _ program: SimulatedProgram)
    {
        let now = Duration.milliseconds(program.clock.reading(at: self.now))
        for next in program.claims.update(contender, demand, now: now) {
            switch next {
            case .own: self.queue.schedule(.program(program.index, .input(.timer)), at: self.now + 1)
            case .other:
                self.queue.schedule(
                    .program(program.index, .otherClaimEnded),
                    at: self.now + self.random.pick(1...2_000)
                )
            }
        }
    }

    func search(_ program: SimulatedProgram, _ event: ControllerSearch.Event) {
        func schedule(_ event: SimulatedProgram.Event, after delay: UInt64 = 0) {
            self.queue.schedule(.program(program.index, event), at: self.arrival() + delay)
        }
        for action in program.search.handle(event, now: .milliseconds(program.clock.reading(at: self.now))) {
            switch action {
            case .dial(let dial) where Int(dial.address) == program.lostController:
                schedule(.search(.failed(dial, isPermanent: false)), after: 5_000)
            case .dial(let dial) where self.controllers[Int(dial.address) ?? 0].node == nil:
                schedule(.search(.failed(dial, isPermanent: false)))
            case .dial(let dial): schedule(.search(.connected(dial, isShared: false)), after: program.handshakeTime)
            case .use(let dial):
                for attempt in exchange(&program.unsent, with: []) {
                    program.latestConnection = dial
                    self.beginCall(attempt, on: dial, program)
                    self.send(attempt, of: program, to: Int(dial.address) ?? 0)
                }
            case .repeatCalls(let silent, let other): self.repeatCalls(of: silent, on: other, program)
            case .giveUp:
                for attempt in exchange(&program.unsent, with: []) {
                    schedule(.input(.answered(attempt, .failed("no controller answers", mayBeApplied: false))))
                }
            case .lookUp, .stopUsing, .drop: break
            }
        }
    }

    private func send(_ attempt: LeaseHolding.Attempt, of program: SimulatedProgram, to controller: Int) {
        let id = OperationID(high: UInt64(self.clients.count + program.index), low: UInt64(program.attempts.count))
        program.attempts.append(attempt)
        let (key, holder) = (program.key, self.holder(of: program))
        let command: LeaseCommand
        var token: FencingToken?
        func candidacy(for duration: Duration) -> LeaseCommand {
            .candidate(
                key,
                holder: holder,
                milliseconds: UInt64(duration.wholeMilliseconds),
                priority: 0,
                requestsHandover: false
            )
        }
        switch attempt.request {
        case .claim(let duration, asCandidate: true): command = candidacy(for: duration)
        case .standby(let expected):
            command = candidacy(for: HoldingTerms.standbyDuration)
            token = FencingToken(expected)
            guard self.reaches(controller, program) else { return }
            program.standbyFor = (expected, self.now)
            program.openStandbyClaims.insert(attempt.number)
        case .claim(let duration, _):
            command = .claim(key, holder: holder, milliseconds: UInt64(duration.wholeMilliseconds))
        case .extend(let expected):
            command = .extend(key, holder: holder, milliseconds: UInt64(program.terms.duration.wholeMilliseconds))
            token = FencingToken(expected)
        case .resolve(let number):
            guard let claim = program.operations[number] else {
                self.endCall(attempt, program)
                return self.queue.schedule(
                    .program(program.index, .input(.answered(attempt, .notHeld))),
                    at: self.arrival()
                )
            }
            command = .resolve(key, claim.id, notAfter: claim.notAfter)
        case .revoke: command = .revoke(key, holder: holder, force: false)
        case .withdraw(let expected):
            command = .revoke(key, holder: holder, force: false)
            token = FencingToken(expected)
        }
        let operation = LeaseOperation(
            id: id,
            notAfter: self.timeLimitOfPrograms,
            command: command,
            token: token
        )
        program.operations[attempt.number] = operation
        self.transmit(operation, of: program, to: controller)
    }

    func transmit(_ operation: LeaseOperation, of program: SimulatedProgram, to controller: Int) {
        guard self.reaches(controller, program) else { return }
        self.queue.schedule(
            .request(controller, .init(client: self.clients.count + program.index, operation: operation)),
            at: self.arrival(at: controller, program)
        )
    }

    func reaches(_ controller: Int, _ program: SimulatedProgram) -> Bool {
        controller != program.lostController && self.controllers[controller].isUp
    }

    private func holder(of program: SimulatedProgram) -> Holder {
        self.options.sabotage == .omitInstance ? Holder(program.holder.name) : program.holder
    }

    // MARK: Checks

    /// Records that a program uses its lease. Throws if another program uses the lease too, or if the fencing token was
    /// used before.
    private func use(_ token: UInt64, requestedAt: UInt64, until safeUntil: UInt64, _ program: SimulatedProgram)
        throws(Violation)
    {
        guard program.endedAt == nil, safeUntil > self.now else { return }
        if program.tenure == nil {
            self.report.totals[.programTenures] += 1
            guard token > self.usedTokens.updateValue(token, forKey: program.key) ?? 0 else {
                throw Violation("guarantee 1: \(program.holder) uses token \(token), which is not new")
            }
        }
        program.tenure = (token, max(requestedAt, program.tenure?.requestedAt ?? 0), safeUntil)
        for other in self.programs
        where other !== program && other.tenure?.safeUntil ?? 0 > self.now && other.key == program.key {
            throw Violation("guarantee 1: \(program.holder) and \(other.holder) use a lease at the same time")
        }
    }

    /// Called when a program loses its lease. Throws unless there is a valid reason: the lease is short, the program
    /// was frozen, or the cluster had faults.
    private func checkLoss(_ program: SimulatedProgram) throws(Violation) {
        guard let tenure = program.tenure, program.terms.duration >= .seconds(5),
            tenure.requestedAt > max(self.healthyAt, program.frozenUntil)
        else { return }
        throw Violation("\(program.holder) lost its lease, although at most one controller did not answer")
    }

    /// Throws if a waiting program has not noticed in time that the previous holder's lease has ended.
    private func checkStandby(_ program: SimulatedProgram) throws(Violation) {
        guard program.endedAt == nil, program.isStandby, let end = program.standbyFor?.lastSeen else { return }
        let allowed = UInt64(program.terms.longestSilence.wholeMilliseconds) + 5_000
        guard self.now > max(end, self.healthyAt, program.frozenUntil) + allowed else { return }
        throw Violation("\(program.holder) still waits for a tenure that ended \(self.now - end) ms ago")
    }

    /// Call this when a controller has applied a log entry. Answers the programs that wait at this controller for their
    /// lease to change, and checks all programs.
    func updatePrograms(_ controller: SimulatedController) throws(Violation) {
        guard self.now < self.quietAt else { return }
        if controller.lastApplied == self.lastCommand { try self.updateSessions(controller) }
        for program in self.programs where program.endedAt == nil {
            if self.now + UInt64(program.terms.grace.wholeMilliseconds) >= program.tenure?.safeUntil ?? .max {
                try self.checkLoss(program)
            }
            guard let wait = program.wait, controller.index == program.controller,
                controller.index != program.lostController
            else { continue }
            if let lease = controller.node?.machine.state.lease(program.key) {
                if case .changed(let token) = wait, max(lease.token.rawValue, lease.sessionVersion) <= token {
                    continue
                }
                if wait == .granted, lease.holder != program.holder { continue }
            }
            program.wait = nil
            self.queue.schedule(
                .program(program.index, .input(.waitEnded(wait, hasHappened: true))),
                at: self.arrival()
            )
        }
        if let lease = controller.node?.machine.state.lease(SimulatedProgram.longLease),
            lease.remainingMilliseconds > 30_000,
            self.programs.contains(where: { !$0.hasSeenGrant && $0.holder == lease.holder })
        {
            throw Violation("\(lease.holder) blocks its lease for more than 30 s, although it has not seen a grant")
        }
        guard controller === self.leader else { return }
        for program in self.programs {
            let token = controller.node?.machine.state.lease(program.key)?.token.rawValue
            if token == program.standbyFor?.token { program.standbyFor?.lastSeen = self.now }
            try self.checkStandby(program)
            // Check that a program's lease becomes free in time after the program has ended. A killed program cannot
            // revoke its lease. So if it has requested the lease's full duration, the lease may stay held until it
            // expires. That can take four times the requested duration, because an overloaded cluster grants longer
            // leases.
            guard let endedAt = program.endedAt else { continue }
            let granted = UInt64(program.terms.duration.wholeMilliseconds) * 4
            let allowed = 5_000 + (program.isKilled && program.holding.hasRequestedLongGrant ? granted : 0)
            // Count the allowed time from the end of the previous holder's lease, if that is later than the program's
            // end. A waiting program that has ended without withdrawing its claim still gets the lease at that moment.
            guard self.now > max(endedAt, self.healthyAt, program.standbyFor?.lastSeen ?? 0) + allowed,
                controller.node?.machine.state.lease(program.key)?.holder == program.holder
            else { continue }
            throw Violation(
                "\(program.holder) abandoned its lease \(self.now - endedAt) ms ago, but the lease is not free"
            )
        }
    }
}

extension Simulation.Reply {
    fileprivate var answer: LeaseHolding.Answer {
        switch self.outcome {
        case .applied(.granted(let grant)):
            .granted(
                token: grant.token.rawValue,
                remaining: .milliseconds(grant.remainingMilliseconds),
                sessionVersion: grant.sessionVersion
            )
        case .applied(.held(let grant)):
            .held(by: grant.holder.name, token: grant.token.rawValue, isPinned: grant.isPinned)
        case .applied(.notHeld), .applied(.revoked), .applied(.resolved): .notHeld
        case .applied(.revoking): .revoking
        case .never: .failed("rejected", mayBeApplied: false)
        case .applied, .unknown: .failed("unknown")
        }
    }
}
