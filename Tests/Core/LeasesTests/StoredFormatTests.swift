import Testing

@testable import Leases

/// Tests that stored log entries and snapshots can be read, in all versions that `FormatVersion` lists as readable.
///
/// Do not change the stored bytes. When a format gets a new version, add bytes of that version.
@Suite struct StoredFormatTests {
    /// A log entry in version 3 of the format. It contains operations of all kinds.
    private static let entry3 =
        "4c4203e80796010a0101000000000000000000000000000000d836e0d40300056c65617365016d0161017819"
        + "882701056c65617365016e016201791af0a20400016101781c00016101700ccc3a00046672656501711b0101"
        + "62001b00046e6f6e650201781d00056f746865720009c03e882700016101791e000161090000000000000009"
        + "00000000000000c03e"
    /// A snapshot in version 3 of the format. It contains the state after applying `entry3`.
    private static let snapshot3 =
        "48464c5303e8070202056c65617365016d056c65617365016e0200016101780190bc0600010162017902f02e"
        + "01020001610101700004667265650101710000000a0101000000000000000000000000000000fa0152e9d333"
        + "0131238704ed0231fdb1cc7c0137f38241db17082461a9a835087f919233d8d8da9836e25d04551208e0aa91"
        + "aa01280900000000000000090000000000000000000000bfc076e1fdc2acfe"

    @Test("a log entry of version 3 can be read")
    func entry() throws {
        let batch = try LeaseBatch(decoding: Self.bytes(Self.entry3))
        #expect(batch.clock == at(1_000))
        #expect(batch.durationPercent == 150)
        #expect(batch.operations.count == 10)
        #expect(batch.operations[0].command == .claim(key("a", model: "m"), holder: "x", milliseconds: 60_000))
        #expect(batch.operations[9].id == OperationID(high: 1, low: 9))
    }

    @Test("a snapshot of version 3 can be read, and has the state after the log entry")
    func snapshot() throws {
        let restored = try LeaseState(decoding: Self.bytes(Self.snapshot3))
        #expect(restored.lease(key("a", model: "m"))?.isPinned == true)
        #expect(restored.lease(key("b", model: "n"))?.isRevoking == true)
        var state = LeaseState()
        _ = try state.apply(entry: Self.bytes(Self.entry3))
        #expect(state.encodedSnapshot() == restored.encodedSnapshot())
    }

    @Test("a log entry of version 3 is applied by the rules of its release, which had no instances")
    func oldRules() throws {
        let claim = LeaseOperation(
            id: OperationID(high: 1, low: 1),
            notAfter: at(1_000),
            command: .claim(key("db"), holder: Holder("a", instance: "b"), milliseconds: 5_000)
        )
        var entry = LeaseBatch(clock: at(0), operations: [claim]).encoded()
        var (old, new) = (LeaseState(), LeaseState())
        _ = try new.apply(entry: entry)
        #expect(new.count == 1)
        // Version 3 has no date. It follows after the version and the clock.
        entry[2] = 3
        entry.remove(at: 4)
        let results = try old.apply(entry: entry).results
        #expect(results == [.invalid("holder contains a control character")])
        #expect(old.count == 0)
    }

    private static func bytes(_ hexadecimal: String) -> [UInt8] {
        let digits = hexadecimal.compactMap(\.hexDigitValue)
        return stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
    }
}
