import HoldfastController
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

    @Test("a backup that names no members needs --yes")
    func unknownMembers() {
        #expect(self.neededOption([:], namesMembers: false) == "--yes" && self.neededOption([:]) == nil)
    }
}
