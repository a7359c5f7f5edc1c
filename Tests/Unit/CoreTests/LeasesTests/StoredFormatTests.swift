import HoldfastConsensus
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

    /// A log entry of version 10, with `restoredBatch`.
    private static let restoredEntry = """
        4c420ae807e8a7f1c2b13464090300000000000000010000000000000088270001056c65617365056d6f64656c026462017888270300
        00000000000002000000000000008827000b00030000000000000003000000000000008827000c03613a320300000000000000040000
        000000000088270001056c65617365056d6f64656c026462017888270300000000000000050000000000000088270004056c65617365
        056d6f64656c02646200000300000000000000060000000000000088270003056c65617365056d6f64656c0264620178882703000000
        00000000070000000000000088270009047465616d0101750100000300000000000000080000000000000088270009047465616d0001
        0300000000000000090000000000000088270005056c6561736501750264620165
        """
    /// A snapshot of version 9, with the state of a restored cluster after that entry.
    private static let restoredSnapshot = """
        48464c5309e807c18480d9e0dca00301056c65617365056d6f64656c01000264620178c18480d9e0dca003f02e010000000000094074
        703093b210d5090900000000000000db01a51bbe206107835bcdc082870d0100000000000000b6d883492107835bcdc082870d040000
        0000000000b6d88349c18480d9e0dca00335445e53f13f50dc5ce9c18480d9e0dca0032e51362530400844820200000000000000f2d6
        a2db3e966a02be2e513625304008448207000000000000000e7b5b0d3e5203a2cf0101056c65617365056d6f64656c0264620178c184
        80d9e0dca003e8a7f1c2b1340200000080808090a69497ca1907000000000000008080e193eeb90701017501000080f7c4d50601e807
        010203613a3103613a320103623a3103623a320072a18845d94f5fdb
        """

    /// A batch with each command and each outcome that version 10 has added.
    private static let restoredBatch = LeaseBatch(
        clock: at(1_000),
        date: 1_800_000_001_000,
        operations: zip(
            1...,
            [
                LeaseCommand.claim(key("db"), holder: "x", milliseconds: 5_000),
                .changeRestoration(.open(waitMilliseconds: 0)),
                .changeRestoration(.predecessorEnded(peerAddress: "a:2")),
                .claim(key("db"), holder: "x", milliseconds: 5_000),
                .revoke(key("db"), holder: nil, force: false),
                .extend(key("db"), holder: "x", milliseconds: 5_000),
                .changeModel("team", to: StoredModel(uuid: "u", number: 1, tokensAbove: 0), version: 0),
                .changeModel("team", to: nil, version: 1),
                .pin(key("db", model: "u"), entity: "e"),
            ]
        ).map { LeaseOperation(id: OperationID(high: 3, low: $0), notAfter: at(5_000), command: $1) },
        version: 10
    )

    @Test("an entry of version 10 and its snapshot can be read, and an entry of version 9 cannot open a cluster")
    func restoredVersions() throws {
        let members = ["a", "b"].map { Restoration.Predecessor(address: "\($0):1", peerAddress: "\($0):2") }
        let founding = Founding(date: 1_800_000_000_000_000, salt: 7)
        var state = LeaseState().restored(founding, backupDate: 1_790_000_000_000_000, members: members)
        state.formats = .of(logEntry: 10)
        state.restoration?.restoredTokens = 0...0
        _ = state.apply(Self.restoredBatch)
        var entry = Self.bytes(Self.restoredEntry)
        try #require(try LeaseBatch(decoding: entry) == Self.restoredBatch)
        let stored = try LeaseState(decoding: Self.bytes(Self.restoredSnapshot))
        #expect(stored.encodedSnapshot() == state.encodedSnapshot() && stored.restoration == state.restoration)
        let kinds = [1, 6].map { stored.storedOutcome(of: OperationID(high: 3, low: $0), model: "model")?.kind }
        #expect(kinds == [.closed, .denied] && stored.removedModels.uuids == ["u"])
        entry[2] = 9
        #expect(throws: LeaseCodecError.self) { try LeaseBatch(decoding: entry) }
    }

    @Test("a state is written exactly as by the previous release, until one entry switches it for good")
    func writtenVersions() throws {
        var state = try LeaseState(decoding: Self.bytes(Self.newSnapshot))
        #expect(state.encodedSnapshot() == Self.bytes(Self.newSnapshot))
        for (entry, snapshot) in [(9, 8), (10, 9), (9, 9), (11, 10), (10, 10)] as [(UInt8, UInt8)] {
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
