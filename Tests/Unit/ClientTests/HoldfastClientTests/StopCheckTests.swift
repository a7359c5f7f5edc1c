import Testing

@testable import HoldfastClient

@Suite struct StopCheckTests {
    /// Applies `change` to the statuses of a healthy cluster, and then checks whether its leader can be stopped safely.
    private func check(size: UInt64, _ change: (inout [ControllerStatus]) -> Void = { _ in }) -> String {
        var statuses = (1...size).map { id in
            var status = ControllerStatus(address: "\(id)")
            (status.id, status.isReachable, status.role) = (id, true, id == 1 ? "leader" : "follower")
            (status.isCaughtUp, status.missingLinks) = (true, [:])
            for member in 1...size { status.memberIDs["\(member)"] = member }
            return status
        }
        change(&statuses)
        return String("\(StopCheck(stopping: 1, in: statuses))".prefix { $0 != "(" })
    }

    @Test("a majority of the voters must remain that has caught up")
    func majority() {
        #expect((1...5).map { self.check(size: $0) } == ["impossible", "impossible", "safe", "safe", "safe"])
        #expect((3...5).map { self.check(size: $0) { $0[1].isCaughtUp = false } } == ["notYet", "notYet", "safe"])
        #expect((3...4).map { self.check(size: $0) { $0[0].standbys = [3] } } == ["notYet", "safe"])
        #expect(self.check(size: 3) { $0[0].role = "follower" } == "notYet")
    }

    @Test("a controller that has recently crashed or stalled does not count")
    func unstable() {
        #expect([3, 5].map { self.check(size: $0) { $0[1].isStable = false } } == ["notYet", "safe"])
    }

    @Test("the checks must be safe for 6 s without a break")
    func unbrokenPeriod() {
        var period = SafePeriod()
        let first = (0...60).first {
            let check = $0 <= 30 && $0 % 6 == 0 ? StopCheck.notYet("") : .safe
            return period.isComplete(after: check, isIndirect: false, requested: .seconds($0), now: .seconds($0))
        }
        #expect(first == 37)
    }

    @Test("a link is broken if either end misses it, and the majority needs all of its links")
    func links() {
        #expect(self.check(size: 3) { $0[1].missingLinks = [3: ""] } == "notYet")
        #expect(self.check(size: 3) { $0[2].missingLinks = [2: ""] } == "notYet")
        #expect(self.check(size: 5) { $0[1].missingLinks = [3: "", 4: ""] } == "safe")
        #expect(self.check(size: 5) { ($0[1].missingLinks, $0[3].missingLinks) = ([3: ""], [5: ""]) } == "notYet")
    }
}
