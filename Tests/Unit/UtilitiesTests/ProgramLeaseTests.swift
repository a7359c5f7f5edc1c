import HoldfastExternalPrograms
import HoldfastUtilities
import Testing

@Suite struct ProgramLeaseTests {
    @Test(
        "a program is killed before the safe time ends, and soon after a loss",
        arguments: [
            (ProgramDeadlines.LeaseState.held, 3_000, 10_000, 27_000, 29_900),
            (.held, 50, 10_000, 29_900, 29_900),
            (.ending, 3_000, 10_000, 0, 29_900),
            (.lost, 3_000, 10_000, 0, 10_500),
            (.lost, 200, 10_000, 0, 10_200),
            (.lost, 3_000, 29_800, 0, 29_900),
        ]
    )
    func deadlines(state: ProgramDeadlines.LeaseState, grace: Int, now: Int, stop: Int, kill: Int) {
        let deadlines = ProgramDeadlines(
            safeUntil: .seconds(30),
            grace: .milliseconds(grace),
            state,
            now: .milliseconds(now)
        )
        #expect(deadlines == ProgramDeadlines(stop: .milliseconds(stop), kill: .milliseconds(kill)))
    }

    @Test("under two leases, the earliest deadline of each kind counts")
    func earliest() {
        let all = [(1, 4), (2, 3)].map { ProgramDeadlines(stop: .seconds($0), kill: .seconds($1)) }
        #expect(ProgramDeadlines(earliestOf: all) == ProgramDeadlines(stop: .seconds(1), kill: .seconds(3)))
    }

    @Test("a program learns the tokens of all leases above it, also of those of an outer supervisor")
    func outerTokens() {
        let leases = [7, 8].map { LeaseEnvironment.Lease(name: "db", holder: "a", token: $0, slot: 1) }
        let variables = LeaseEnvironment(own: [leases[1]], all: leases, outerTokens: "5 6").variables
        #expect(variables["HOLDFAST_OUTER_TOKENS"] == "5 6 7 8" && variables["HOLDFAST_TOKEN"] == "8")
    }
}
