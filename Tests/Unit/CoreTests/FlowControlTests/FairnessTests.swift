import HoldfastLeases
import Testing

@Suite struct FairnessTests {
    @Test("accounts get equal costs, however much each has queued and whatever its elements cost")
    func turns() throws {
        var queue = FairQueue(costPerTurn: 100)
        for cost in [10, 100, 1_000] { for _ in 0..<5_000 { queue.insert(cost, account: UInt64(cost)) } }
        var served = AccountUsage()
        while served.total < 60_000, let cost = queue.popFirst() {
            queue.charge(cost, to: UInt64(cost))
            served.add(cost, to: UInt64(cost))
        }
        #expect([10, 100, 1_000].allSatisfy { (19_000...21_000).contains(served[$0]) })
    }

    @Test(
        "busy accounts get equal parts of a space, and leave some for another account",
        arguments: [1, 50] as [UInt64]
    )
    func space(accounts: UInt64) {
        var usage = AccountUsage()
        for turn in 0..<20_000 as Range<UInt64> where usage.hasSpace(for: turn % accounts, capacity: 10_000) {
            usage.add(1, to: turn % accounts)
        }
        #expect(usage.total >= 7_500 && usage[0] - usage[accounts - 1] <= 1)
        #expect(usage.hasSpace(for: 99, capacity: 10_000))
    }
}
