import Testing

@testable import HoldfastLeases

/// Tests that stored log entries and snapshots can still be read.
///
/// Do not change the stored bytes after a release. When a format gets a new version, add bytes of that version.
@Suite struct StoredFormatTests {
    /// A log entry of version 8, with `CodecTests.commands`.
    private static let entry = """
        4c4208e807099601100100000000000000010000000000000088270001056c65617365056d6f64656c0264620178b0ea010100000000
        000000020000000000000088270001016e000a4bc3a4736520f09fa78000ffffffffffffffffff010100000000000000030000000000
        000088270003056c65617365056d6f64656c0264620c756e69742d6d7973716c2d300001000000000000000400000000000000882700
        04056c65617365056d6f64656c026462010178000100000000000000050000000000000088270004056c65617365056d6f64656c0264
        6200010100000000000000060000000000000088270004056c65617365056d6f64656c02646200000100000000000000070000000000
        000088270005056c65617365056d6f64656c026462096d616368696e652d300100000000000000080000000000000088270006056c65
        617365056d6f64656c02646201096d616368696e652d300100000000000000090000000000000088270006056c65617365056d6f6465
        6c0264620001000000000000000a0000000000000088270007056c65617365056d6f64656c0264620300000000000000ffffffffffff
        fffff0a20401000000000000000b0000000000000088270002056c65617365056d6f64656c026462017800070101000000000000000c
        000000000000008827000806757365722d61010104757365720230300200030001000000000000000d00000000000000882700080675
        7365722d6101000901000000000000000e000000000000008827000806757365722d61000901000000000000000f0000000000000088
        2700090473686f7001017503090101000000000000001000000000000000882700090473686f700005
        """
    /// A snapshot of version 7, with the state after that entry.
    private static let snapshot = """
        48464c5307e807a946000000000000000d01e0e1f3104987eed80100000000000000db01e08c1a84a94624e0e1f3104987eed8040000
        0000000000987243d933e6c3d30733445e53f1372776afc5363c724aa636a29965f82e8db0754ec40615e30c000000000000004ad7c5
        2a33a1d0ee4c336ee9a0bd3e9794a2e1332847555a08e2e1f3104987eed8fffffffffffffffff807000000000201056c65617365056d
        6f64656c0264620178a9460904056c65617365056d6f64656c0264620178a94609020106757365722d61010475736572023030020003
        010473686f700175030900000000000000000002750409c7f7705c
        """

    private static let batch = LeaseBatch(
        clock: at(1_000),
        date: 9,
        durationPercent: 150,
        operations: zip(1..., CodecTests.commands).map {
            LeaseOperation(id: OperationID(high: 1, low: $0), notAfter: at(5_000), command: $1)
        },
        version: 8
    )

    @Test("a stored log entry can be read")
    func entry() throws {
        #expect(try LeaseBatch(decoding: Self.bytes(Self.entry)) == Self.batch)
    }

    @Test("a stored snapshot can be read, and has the state after the log entry")
    func snapshot() throws {
        var state = LeaseState()
        _ = state.apply(Self.batch)
        #expect(try LeaseState(decoding: Self.bytes(Self.snapshot)).encodedSnapshot() == state.encodedSnapshot())
    }

    /// A log entry of version 9, with `newBatch`.
    private static let newEntry = """
        4c4209e8070064040200000000000000010000000000000088270001056c65617365056d6f64656c0264620178882702000000000000
        00020000000000000088270002056c65617365056d6f64656c0264620179882700000200000000000000030000000000000088270004
        056c65617365056d6f64656c02646201017800020000000000000004000000000000008827000a016101047573657202303001000231
        310700
        """
    /// A snapshot of version 8, with the state after that entry.
    private static let newSnapshot = """
        48464c5308e8070201056c65617365056d6f64656c0100026462017902f02e4000000000000401e3e1f3104987eed801000000000000
        00db01b6d883490132b7e5607c0134987243d92e8eb0754ec40615e30400000000000000787e62b40301056c65617365056d6f64656c
        0264620178010004056c65617365056d6f64656c0264620178010001056c65617365056d6f64656c0264620179020001010161010475
        736572023030010000010161023131ef07000000000000000000adfa80abc52a2369
        """

    /// A batch that creates two kinds of state for the snapshot: a grant to a queued holder that the holder has not
    /// confirmed yet, and an account's old token that is kept after a rotation.
    private static let newBatch = LeaseBatch(
        clock: at(1_000),
        operations: zip(
            1...,
            [
                LeaseCommand.claim(key("db"), holder: "x", milliseconds: 5_000),
                .candidate(key("db"), holder: "y", milliseconds: 5_000, priority: 0, requestsHandover: false),
                .revoke(key("db"), holder: "x", force: false),
                .rotateToken(
                    "a",
                    to: .active(.user, tokenHash: "00", models: [0]),
                    oldHash: "11",
                    milliseconds: 7,
                    version: 0
                ),
            ]
        ).map { LeaseOperation(id: OperationID(high: 2, low: $0), notAfter: at(5_000), command: $1) },
        version: 9
    )

    @Test("an entry of version 9 and its snapshot can be read, and an entry of version 8 cannot contain a rotation")
    func newVersions() throws {
        var (state, entry) = (LeaseState(), Self.bytes(Self.newEntry))
        try #require(try LeaseBatch(decoding: entry) == Self.newBatch)
        _ = state.apply(Self.newBatch)
        #expect(try LeaseState(decoding: Self.bytes(Self.newSnapshot)).encodedSnapshot() == state.encodedSnapshot())
        entry[2] = 8
        #expect(throws: LeaseCodecError.self) { try LeaseBatch(decoding: entry) }
    }

    @Test("a state is written exactly as by the previous release, until one entry switches it for good")
    func writtenVersions() throws {
        var state = try LeaseState(decoding: Self.bytes(Self.newSnapshot))
        #expect(state.encodedSnapshot() == Self.bytes(Self.newSnapshot))
        for (entry, snapshot) in [(9, 8), (10, 9), (9, 9)] as [(UInt8, UInt8)] {
            _ = state.apply(LeaseBatch(clock: .zero, operations: [], version: entry))
            state = try LeaseState(decoding: state.encodedSnapshot())
            #expect(state.encodedSnapshot().starts(with: Array("HFLS".utf8) + [snapshot]))
        }
    }

    private static func bytes(_ hexadecimal: String) -> [UInt8] {
        let digits = hexadecimal.compactMap(\.hexDigitValue)
        return stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
    }
}
