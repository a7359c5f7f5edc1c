import HoldfastAPIMessages
import HoldfastPeerLink
import Testing

@testable import HoldfastAPIServerManifold

@Suite struct OpeningTests {
    /// Returns the option that `open` asks for first, and checks that this option is enough.
    private func neededOption(_ states: [String: PredecessorState], namesMembers: Bool = true) -> String? {
        let objections = [(false, false), (true, false), (false, true)].map {
            Opening(waitMilliseconds: 0, confirmed: $0, force: $1).objection(states, namesMembers: namesMembers)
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
            (.hasLeader, "--force"), (.isUnknown, "--force"), (.isSilent, "--yes"), (.hasNoLeader, nil),
            (.hasEnded, nil), (.isOwn, nil),
        ] as [(PredecessorState, String?)]
    )
    func options(state: PredecessorState, option: String?) {
        #expect(self.neededOption(["a:1": .hasNoLeader, "b:1": state]) == option)
        #expect(self.neededOption(["a:1": .isSilent, "b:1": state]) == option ?? "--yes")
    }

    @Test("a backup that names no members needs --yes")
    func unknownMembers() {
        #expect(self.neededOption([:], namesMembers: false) == "--yes" && self.neededOption([:]) == nil)
    }
}
