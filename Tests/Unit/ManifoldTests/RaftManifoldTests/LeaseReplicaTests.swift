import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import Testing

@testable import HoldfastManifolds

@Suite struct LeaseReplicaTests {
    private func entry(_ id: UInt64, at clock: UInt64, _ command: LeaseCommand) -> [UInt8] {
        LeaseBatch(
            clock: GlobalTime(milliseconds: clock),
            operations: [
                LeaseOperation(
                    id: OperationID(high: 1, low: id),
                    notAfter: GlobalTime(milliseconds: clock + 1_000),
                    command: command
                )
            ]
        ).encoded()
    }

    @Test("a snapshot from the leader replaces the leases and their counts, but keeps the statistics about extensions")
    func replaced() throws {
        let replica = LeaseReplica()
        _ = try replica.apply(self.entry(1, at: 0, .claim(key("a"), holder: "x", milliseconds: 30_000)))
        _ = try replica.apply(self.entry(2, at: 10_000, .extend(key("a"), holder: "x", milliseconds: 30_000)))
        let counted = replica.read { $0.extensionSlack }
        #expect(counted.sum == 20)
        var other = LeaseState()
        _ = try other.apply(entry: self.entry(1, at: 0, .claim(key("b"), holder: "y", milliseconds: 60_000)))
        _ = try other.apply(entry: self.entry(2, at: 0, .claim(key("c"), holder: "y", milliseconds: 60_000)))
        replica.replace(with: try LeaseState(decoding: other.encodedSnapshot()))
        #expect(replica.read { $0.extensionSlack } == counted)
        #expect(replica.read { $0.heldByNamespace[.lease] } == 2)
        _ = try replica.apply(self.entry(3, at: 20_000, .extend(key("b"), holder: "y", milliseconds: 60_000)))
        #expect(replica.read { $0.extensionSlack.sum } == 60)
    }

    @Test("replicas compute a digest after the first entry of each minute, which shows whether their leases differ")
    func digests() throws {
        func digests(holder: Holder) throws -> [UInt64?] {
            let machine = LeaseMachine(replica: LeaseReplica())
            return try [59_999, 60_000, 60_001].map { (clock: UInt64) in
                let entry = self.entry(clock, at: clock, .claim(key("a"), holder: holder, milliseconds: 30_000))
                return try machine.apply(entry, needsResults: false).stateToCompare?.digest
            }
        }
        let first = try digests(holder: "x")
        #expect(first.map { $0 != nil } == [false, true, false])
        #expect(try digests(holder: "x") == first && digests(holder: "y") != first)
    }
}
