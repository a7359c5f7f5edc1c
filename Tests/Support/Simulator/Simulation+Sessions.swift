import HoldfastConsensus
import HoldfastHolding
import HoldfastLeases
import HoldfastUtilities

/// The leases in the session of a `SimulatedProgram`. A session is a lease that keeps other leases alive. The program
/// claims and releases these other leases at random.
final class SimulatedSession {
    typealias Holding = SessionHolding<LeaseKey>

    enum Event {
        case act
        case timer(number: Int)
        case answer(attempt: Int, LeaseHolding.Answer)
        case input(Holding.Event)
    }

    static let keys = (0..<3).map { LeaseKey(namespace: "lease", model: "simulated", name: "part-\($0)") }
    /// The first id for the operations on leases in the session. Smaller ids are used for the operations on the
    /// program's own lease, which is the session itself.
    static let firstID: UInt64 = 1 << 32

    var holding: Holding
    var timerNumber = 0
    var unanswered: [Int: Holding.Attempt] = [:]
    /// The requests that check whether the program still holds a lease. Like linearizable reads, they are answered
    /// after the next log entry.
    var reads: [Holding.Attempt] = []
    var latestOperations: [LeaseKey: LeaseOperation] = [:]
    /// The leases that the program is claiming. The value is true if the program is willing to wait for the lease.
    var wanted: [LeaseKey: Bool] = [:]
    var waits: [LeaseKey: Int] = [:]
    /// The leases that the program uses, and until which virtual time.
    var tenures: [LeaseKey: (token: UInt64, safeUntil: UInt64)] = [:]
    /// For each lease that the program has released but the cluster has not freed yet, the virtual time of the release.
    var releases: [LeaseKey: UInt64] = [:]

    init(_ holding: Holding) { self.holding = holding }
}

extension Simulation {
    /// Call this when the cluster has granted or extended the session of a program.
    func extendSession(of program: SimulatedProgram, until safeUntil: Uptime, version: UInt64) throws(Violation) {
        let version = self.options.sabotage == .omitConfirmations ? 0 : version
        let latest = SimulatedSession.Holding.Extension(safeUntil: safeUntil, version: version)
        guard program.session == nil else { return try self.handle(.input(.extended(latest)), inSessionOf: program) }
        program.session = SimulatedSession(.init(duration: program.terms.duration, latest, seed: self.random.next()))
        try self.handle(.act, inSessionOf: program)
    }

    func handle(_ event: SimulatedSession.Event, inSessionOf program: SimulatedProgram) throws(Violation) {
        guard let session = program.session, program.endedAt == nil else { return }
        let now = Duration.milliseconds(program.clock.reading(at: self.now))
        let input: SimulatedSession.Holding.Event
        switch event {
        case .act:
            self.schedule(.act, for: program, at: self.now + self.random.choose([2, 20, 300, 1_500]))
            input = self.claimOrRelease(in: session, now: now)
        case .timer(let number):
            guard number == session.timerNumber else { return }
            input = .timer
        case .answer(let number, let answer):
            guard let attempt = session.unanswered.removeValue(forKey: number) else { return }
            input = .answered(attempt, answer)
        case .input(let event): input = event
        }
        for action in session.holding.handle(input, now: now) { self.perform(action, session, program) }
        for attempt in session.holding.takeAttempts(now: now) { self.send(attempt, session, program) }
        guard let deadline = session.holding.deadline else { return }
        session.timerNumber += 1
        self.schedule(
            .timer(number: session.timerNumber),
            for: program,
            at: max(program.virtualTime(deadline), self.now)
        )
    }

    private func schedule(_ event: SimulatedSession.Event, for program: SimulatedProgram, at time: UInt64) {
        self.queue.schedule(.program(program.index, .session(event)), at: time)
    }

    private func claimOrRelease(in session: SimulatedSession, now: Uptime) -> SimulatedSession.Holding.Event {
        let key = self.random.choose(SimulatedSession.keys)
        // Never release the first lease, so that the program holds it across several extensions of the session.
        if key == SimulatedSession.keys[0], session.tenures[key] != nil { return .timer }
        if session.wanted.removeValue(forKey: key) != nil || session.tenures.removeValue(forKey: key) != nil {
            session.releases[key] = session.releases[key] ?? self.now
            return .release(key)
        }
        let waiting: Duration? = self.random.choose([nil, .zero, .seconds(1)])
        session.wanted[key] = waiting != .zero
        return .claim(key, .init(isCandidacy: waiting != .zero, waiting: waiting, now: now))
    }

    private func perform(
        _ action: SimulatedSession.Holding.Action,
        _ session: SimulatedSession,
        _ program: SimulatedProgram
    ) {
        switch action {
        case .wait(let key, let number): session.waits[key] = number
        case .hold(let key, let token, let safeUntil):
            if session.wanted.removeValue(forKey: key) != nil { self.report.totals[.sessionTenures] += 1 }
            session.tenures[key] = (token, program.virtualTime(max(safeUntil, .zero)))
        case .lose(let key): session.tenures[key] = nil
        case .giveUp(let key):
            session.wanted[key] = nil
            session.releases[key] = session.releases[key] ?? self.now
        case .freed(let key): session.releases[key] = nil
        case .reportRevoking: break
        }
    }

    private func send(
        _ attempt: SimulatedSession.Holding.Attempt,
        _ session: SimulatedSession,
        _ program: SimulatedProgram
    ) {
        func answer(_ answer: LeaseHolding.Answer, at time: UInt64) {
            self.schedule(.answer(attempt: attempt.number, answer), for: program, at: time)
        }
        session.unanswered[attempt.number] = attempt
        let (key, controller) = (attempt.key, self.randomMember())
        guard self.controllers[controller].isUp else {
            return answer(.failed("unreachable", mayBeApplied: false), at: self.arrival())
        }
        // Sometimes simulate a broken connection. The client then gets no answer, and the operation can still arrive
        // much later.
        let isBroken = self.now < self.healAt && self.random.chance(permille: 100)
        answer(.failed("no answer"), at: self.now + (isBroken ? 1 : UInt64(attempt.timeout.wholeMilliseconds)))
        let command: LeaseCommand
        var token: FencingToken?
        switch attempt.request {
        case .claim where session.wanted[key] == true:
            command = self.candidate(key, program.holder, milliseconds: 0)
        case .claim: command = .claim(key, holder: program.holder, milliseconds: 0)
        case .revoke(let expected):
            command = .revoke(key, holder: program.holder, force: false)
            token = expected.map { FencingToken($0) }
        case .resolve:
            guard let latest = session.latestOperations[key], self.options.sabotage != .omitResolves else {
                return answer(.notHeld, at: self.now)
            }
            command = .resolve(key, latest.id, notAfter: latest.notAfter)
        case .confirm: return session.reads.append(attempt)
        }
        let client = self.clients.count + program.index
        let operation = LeaseOperation(
            id: OperationID(high: UInt64(client), low: SimulatedSession.firstID + UInt64(attempt.number)),
            notAfter: self.timeLimitOfPrograms,
            command: command,
            token: token
        )
        if attempt.request != .resolve { session.latestOperations[key] = operation }
        let delay = isBroken ? self.random.pick(0...3_000) : 0
        self.queue.schedule(
            .request(controller, .init(client: client, operation: operation)),
            at: self.arrival() + delay
        )
    }

    /// Call this when a controller has applied the newest log entry. Answers the sessions' pending reads and their
    /// waits for leases, and checks the sessions.
    func updateSessions(_ controller: SimulatedController) throws(Violation) {
        for program in self.programs where program.endedAt == nil {
            guard let session = program.session else { continue }
            for read in exchange(&session.reads, with: []) {
                let lease = controller.node?.machine.state.lease(read.key)
                let token = lease.flatMap {
                    read.request == .confirm(token: $0.token.rawValue) ? $0.token.rawValue : nil
                }
                let answer = LeaseHolding.Answer(confirming: token, sessionVersion: lease?.sessionVersion ?? 0)
                self.report.totals[.confirmations] += 1
                self.schedule(.answer(attempt: read.number, answer), for: program, at: self.arrival())
            }
            for key in SimulatedSession.keys {
                let lease = controller.node?.machine.state.lease(key)
                if lease == nil || lease?.holder == program.holder, let number = session.waits.removeValue(forKey: key)
                {
                    self.schedule(
                        .input(.waitEnded(key, number: number, hasHappened: true)),
                        for: program,
                        at: self.arrival()
                    )
                }
                try self.check(key, lease, session, program)
            }
        }
    }

    private func check(_ key: LeaseKey, _ lease: Lease?, _ session: SimulatedSession, _ program: SimulatedProgram)
        throws(Violation)
    {
        if let tenure = session.tenures[key] {
            guard tenure.safeUntil > self.now, lease?.token.rawValue != tenure.token else { return }
            throw Violation("guarantee 2: the session of \(program.holder) uses \(key.name) after its tenure has ended")
        } else if let since = session.releases[key] {
            guard self.now > max(since, self.healthyAt, program.frozenUntil) + 15_000 else { return }
            throw Violation("the session of \(program.holder) has not freed \(key.name) for \(self.now - since) ms")
        } else if session.wanted[key] == nil, lease?.holder == program.holder {
            throw Violation("the session of \(program.holder) has \(key.name), although it has freed this lease")
        }
    }
}
