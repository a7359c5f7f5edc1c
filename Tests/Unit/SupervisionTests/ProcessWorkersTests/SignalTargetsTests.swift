import Glibc
import HoldfastExternalPrograms
import HoldfastUtilities
import Testing

@testable import HoldfastProcesses

/// `Tests/Programs/Stacks/spellings.py` checks the same rules with real shells and launchers.
@Suite struct SignalTargetsTests {
    private func process(_ id: pid_t, below parent: pid_t? = nil, shell: Shell? = nil, readsPipe: Bool = false)
        -> Descendant
    {
        var process = Descendant(
            id: id,
            name: "p\(id)",
            group: nil,
            user: nil,
            isChild: parent == nil,
            isZombie: false,
            isGuard: false
        )
        (process.parent, process.shell, process.readsPipe) = (parent, shell, readsPipe)
        return process
    }

    private func bash(traps: SignalSet = [SIGINT]) -> Shell? { Shell(name: "bash", caught: traps) }

    /// Stops a program whose processes are `before` at first, and `after` from the first second on. Returns the signals
    /// by second, and the rules after the kill.
    private func stop(
        _ before: [Descendant],
        then after: [Descendant],
        to scope: SignalScope = .server,
        within limit: Duration? = .seconds(20),
        deadline: Duration = .seconds(60)
    ) -> (signals: [Int: [pid_t]], rules: StopRules) {
        var rules = StopRules(
            .init(signal: SIGTERM, signalTo: scope, timeLimit: limit, waitsForJobs: true),
            firstProcess: 1,
            deadlines: ProgramDeadlines(stop: deadline, kill: deadline)
        )
        var signals: [Int: [pid_t]] = [:]
        rules.handle(.stop, now: .zero)
        for second in 0...60 {
            if second == 1, !after.contains(where: { $0.id == 1 }) {
                rules.handle(.firstEnded(.exited(0)), now: .milliseconds(500))
            }
            rules.advance(to: .seconds(second))
            if rules.isKilling { break }
            let due = rules.stopSignals(for: second == 0 ? before : after, now: .seconds(second))
            for (process, signal) in due where signal == SIGTERM { signals[second, default: []].append(process) }
        }
        return (signals, rules)
    }

    @Test("a signal passes over shells, but not over a script with a trap or another program")
    func shells() {
        let processes = [
            self.process(1, shell: self.bash()), self.process(2, below: 1, shell: self.bash()),
            self.process(3, below: 1, shell: self.bash(traps: [SIGTERM])), self.process(4, below: 2),
            self.process(5, below: 3), self.process(6, below: 4),
        ]
        var targets = SignalTargets(signal: SIGTERM)
        #expect(targets.begin(with: [1], in: processes, now: .zero) == [1, 2, 3, 4])
        #expect(SignalTargets.programs(behind: 1, for: SIGTERM, in: processes) == [3, 4])
    }

    @Test(
        "a process whose parent ends during the stop gets the signal, but an earlier orphan does not",
        arguments: [(SignalScope.server, [0: [1], 1: [3]]), (.first, [0: [1]]), (.all, [0: [1, 4, 2, 3]])]
            as [(SignalScope, [Int: [pid_t]])]
    )
    func launcher(scope: SignalScope, expected: [Int: [pid_t]]) {
        let before = [
            self.process(1), self.process(4), self.process(2, below: 1, shell: self.bash()), self.process(3, below: 2),
        ]
        #expect(self.stop(before, then: [1, 3, 4].map { self.process($0) }, to: scope).signals == expected)
    }

    @Test(
        "the job of a script with a trap gets the signal after half of the time that is left",
        arguments: [(20, 60, 10), (nil, 60, 5), (20, 6, 3)] as [(Int?, Int, Int)]
    )
    func forwarded(limit: Int?, deadline: Int, second: Int) {
        let before = [self.process(1, shell: self.bash(traps: [SIGTERM])), self.process(2, below: 1)]
        let result = self.stop(
            before,
            then: [self.process(2)],
            within: limit.map { .seconds($0) },
            deadline: .seconds(deadline)
        )
        #expect(result.signals == [0: [1], second: [2]])
    }

    @Test("if only the first process gets the signal, its orphans are killed even without a stop timeout")
    func orphansWithoutSignal() {
        let before = [self.process(1, shell: self.bash()), self.process(2, below: 1)]
        let (signals, rules) = self.stop(before, then: [self.process(2)], to: .first, within: nil)
        #expect(signals == [0: [1]] && rules.kill?.cause == .stopTime)
    }

    @Test("after a trap for EXIT, only a background job waits for the signal", arguments: [false, true])
    func exitTrap(isJob: Bool) {
        var server = self.process(2, below: 1)
        server.hasOwnNullInput = isJob
        let before = [self.process(1, shell: self.bash(traps: [SIGTERM, SIGVTALRM])), server]
        #expect(self.stop(before, then: [self.process(2)]).signals == [0: [1], isJob ? 10 : 1: [2]])
    }

    @Test("a command that may be the job of a trap for SIGINT gets the signal, but only after the wait for jobs")
    func possibleJob() {
        var server = self.process(2, below: 1)
        server.mayBeBackgroundJob = true
        let processes = [self.process(1, shell: self.bash()), server]
        var targets = SignalTargets(signal: SIGINT)
        #expect(targets.begin(with: [1], in: processes, now: .zero) == [1])
        #expect(targets.next(adding: [], jobsFrom: .seconds(5), in: processes, now: .milliseconds(4_999)) == [])
        #expect(targets.next(adding: [], jobsFrom: .seconds(5), in: processes, now: .seconds(5)) == [2])
    }

    @Test(
        "a kill says whether the process had got the signal, and names the value that would help",
        arguments: [
            (SignalScope.server, "on to p2: if it has, raise stop-timeout, and otherwise set signal-to to 'all'"),
            (.first, "otherwise set signal-to to 'server' or 'all'"),
            (.all, "p2 had got the signal: raise stop-timeout"),
        ]
    )
    func explanation(scope: SignalScope, text: String) throws {
        let processes = [self.process(1, shell: self.bash(traps: [SIGTERM])), self.process(2, below: 1)]
        let kill = try #require(self.stop(processes, then: processes, to: scope).rules.kill)
        let options = ServiceOptions(stopSignal: SIGTERM, signalTo: scope, stopTimeout: nil)
        #expect(options.explain(kill) { $0 }.contains(text))
    }

    @Test("the reader of a pipe gets the signal a second after the end of the other processes")
    func pipeline() {
        let (shell, reader) = (self.process(1, shell: self.bash()), self.process(3, below: 1, readsPipe: true))
        var targets = SignalTargets(signal: SIGINT)
        #expect(targets.begin(with: [1], in: [shell, self.process(2, below: 1), reader], now: .zero) == [1, 2])
        #expect(targets.next(adding: [], in: [shell, reader], now: .milliseconds(999)) == [])
        #expect(targets.next(adding: [], in: [shell, reader], now: .seconds(1)) == [3])
    }

    @Test("the search before a stop signal is limited, except for direct children")
    func limit() {
        let many = (1...100).map { self.process($0, below: $0 == 1 ? nil : 1) }
        #expect(StopRules.nearest(many).count == StopRules.longestSearch)
        #expect(StopRules.nearest((1...100).map { self.process($0) }).count == 100)
    }
}
