import HoldfastController
import HoldfastLeases
import HoldfastWire
import Testing

@testable import HoldfastManifolds

@Suite struct OpeningTests {
    /// Returns the option that `open` asks for first, and checks that this option is enough.
    private func neededOption(_ states: [String: PredecessorState], namesMembers: Bool = true) -> String? {
        let members = namesMembers ? [["a:1", "b:1", "c:1"]] : [[]]
        let objections = [(false, false), (true, false), (false, true)].map {
            Opening(waitMilliseconds: 0, confirmed: $0, force: $1).objection(states, members: members)
        }
        #expect(objections[2] == nil)
        guard let first = objections[0] else { return nil }
        let option = objections[1] == nil ? "--yes" : "--force"
        #expect(first.hasSuffix(option))
        return option
    }

    @Test(
        "an old cluster that may serve needs --force, and one that may return needs --yes",
        arguments: [
            (.hasLeader, "--force"), (.isUnknown, "--force"), (.isSilent, "--yes"), (.hasNoData, nil),
            (.hasEnded, nil), (.isOwn, nil),
        ] as [(PredecessorState, String?)]
    )
    func options(state: PredecessorState, option: String?) {
        #expect(self.neededOption(["a:1": .hasNoLeader, "b:1": state]) == option)
        #expect(self.neededOption(["a:1": .isSilent, "b:1": state]) == option ?? "--yes")
    }

    @Test("a majority of the old controllers needs --force even during an election, unless it has lost its data")
    func election() {
        #expect(self.neededOption(["a:1": .hasNoLeader, "b:1": .hasNoLeader, "c:1": .isSilent]) == "--force")
        #expect(self.neededOption(["a:1": .hasNoLeader, "b:1": .hasNoData, "c:1": .hasNoData]) == nil)
    }

    @Test("an election does not end a cluster's service, and a controller that is catching up decides nothing")
    func standing() {
        var state = LeaseState(Founding(date: 1, salt: 0))
        _ = state.apply(LeaseBatch(clock: GlobalTime(milliseconds: 60_000), operations: []))
        func standing(_ replica: RaftStatus.Replica, hasLeader: Bool, state: LeaseState) -> String? {
            let leader = hasLeader ? Leader(id: 2, address: "b:1") : nil
            var status = RaftStatus(
                id: 1,
                role: .follower,
                term: 1,
                commitIndex: 1,
                appliedIndex: 1,
                leader: leader,
                isServing: false
            )
            status.replica = replica
            return Standing(status, state, members: [], now: .seconds(100)).map { "\($0.grants) \($0.isServing)" }
        }
        #expect(standing(.current(since: .seconds(99)), hasLeader: true, state: state) == "open true")
        #expect(standing(.outdated(since: .seconds(85)), hasLeader: false, state: state) == "open true")
        #expect(standing(.outdated(since: .seconds(84)), hasLeader: false, state: state) == "open false")
        #expect(standing(.starting(since: .seconds(99)), hasLeader: false, state: state) == "nothing false")
        #expect(standing(.starting(since: .seconds(99)), hasLeader: true, state: state) == nil)
        #expect(standing(.current(since: .milliseconds(99_001)), hasLeader: true, state: state) == nil)
        #expect(standing(.outdated(since: .zero), hasLeader: true, state: state) == nil)
        #expect(standing(.current(since: .seconds(99)), hasLeader: true, state: LeaseState()) == nil)
    }

    @Test("a backup that names no members needs --yes")
    func unknownMembers() {
        #expect(self.neededOption([:], namesMembers: false) == "--yes" && self.neededOption([:]) == nil)
    }
}
