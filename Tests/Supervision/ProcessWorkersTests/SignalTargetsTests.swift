import Glibc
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
            name: "",
            group: nil,
            user: nil,
            isChild: parent == nil,
            isZombie: false,
            isGuard: false
        )
        (process.parent, process.shell, process.readsPipe) = (parent, shell, readsPipe)
        return process
    }

    private func bash(traps: SignalSet = [SIGINT], waitCount: Int = 1) -> Shell? {
        Shell(name: "bash", caught: traps, waitCount: waitCount)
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

    @Test("the shell below another program is passed over only after it has received a signal")
    func launcher() {
        func processes(waitCount: Int, command: pid_t) -> [Descendant] {
            [
                self.process(1), self.process(2, below: 1, shell: self.bash(waitCount: waitCount)),
                self.process(command, below: 2),
            ]
        }
        var targets = SignalTargets(signal: SIGINT)
        #expect(targets.begin(with: [1], in: processes(waitCount: 1, command: 3), now: .zero) == [1])
        // The shell has only just started its next command (process 4), so that command gets no signal yet.
        #expect(targets.next(adding: [], in: processes(waitCount: 2, command: 4), now: .zero) == [])
        #expect(targets.next(adding: [], in: processes(waitCount: 3, command: 4), now: .zero) == [4])
        #expect(targets.next(adding: [4], in: [self.process(4)], now: .zero) == [])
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
