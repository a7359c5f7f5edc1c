import Testing

@testable import Leases

@Suite struct PackedExtensionTests {
    /// Encodes and decodes operations. The extensions in the result are packed if there are at least 16 operations.
    private func decoded(_ operations: [LeaseOperation]) throws -> [LeaseOperation] {
        var bytes: [UInt8] = []
        operations.encode(into: &bytes)
        return try [LeaseOperation](decoding: bytes, from: 0, count: operations.count)
    }

    private func packed(_ operation: LeaseOperation) throws -> LeaseOperation {
        let packed = try self.decoded(Array(repeating: operation, count: 16))[15]
        try #require(packed.isPacked)
        return packed
    }

    @Test("the remaining time is returned only for extensions by the holder, whether they are packed or not")
    func remainingTimes() throws {
        var scene = Scene()
        scene.claim("a", by: "x", for: 5_000)
        scene.claim("b", by: "y", for: 9_000)
        let claim = scene.operation(.claim(key("a"), holder: "x", milliseconds: 5_000))
        let plain = [(key("a"), "x" as Holder), (key("a"), "y"), (key("a", model: "other"), "x"), (key("b"), "y")].map {
            scene.operation(.extend($0, holder: $1, milliseconds: 5_000))
        }
        for extensions in [plain, try plain.map(self.packed)] {
            let times = ([claim] + extensions).map { scene.state.remainingMilliseconds(ofLeaseExtendedBy: $0) }
            #expect(times == [nil, 5_000, nil, nil, 9_000])
        }
    }

    private func entry(_ operations: [LeaseOperation]) -> [UInt8] {
        LeaseBatch(clock: .zero, operations: operations).encoded()
    }

    @Test(
        "packed extensions are equal to plain ones, keep their order among other operations, and give the same log entry"
    )
    func sameOperations() throws {
        var scene = Scene()
        let namespaces = ["lease", LeaseNamespace.session, LeaseNamespace.singularController]
        let plain = (0..<60).map { number in
            let key = key("läse-\(number)", model: "m\(number / 25)", namespace: namespaces[number / 4 % 3])
            let holder = Holder("holder-\(number)", instance: number % 2 == 0 ? nil : "run")
            var operation = scene.operation(
                number % 10 == 9
                    ? .claim(key, holder: holder, milliseconds: 5_000)
                    : .extend(key, holder: holder, milliseconds: UInt64(number / 2))
            )
            if number % 3 == 1 { operation.token = FencingToken(UInt64(number)) }
            if number == 30 { operation.covers = [OperationID(high: 1, low: 2)] }
            return operation
        }
        let packed = try self.decoded(plain)
        #expect(packed.count(where: \.isPacked) == 53)
        #expect(packed == plain && Set(packed) == Set(plain))
        #expect(
            packed.map(\.namespace) == plain.map(\.command.key.namespace) && packed.map(\.holder) == plain.map(\.holder)
        )
        #expect(packed.map(\.leaseName) == plain.map(\.command.key.name))
        #expect(self.entry(packed) == self.entry(plain))
    }

    @Test("a packed extension can be unpacked, and can cover others")
    func changes() throws {
        var scene = Scene()
        var plain = scene.operation(.extend(key("db"), holder: "a", milliseconds: 5_000))
        var packed = try self.packed(plain)
        plain.covers = [OperationID(high: 1, low: 2)]
        packed.covers = plain.covers
        #expect(self.entry([packed]) == self.entry([plain]))
        packed.unpack()
        #expect(!packed.isPacked && packed == plain)
    }

    @Test("a grant without a holder gets that of a packed extension")
    func completedResult() throws {
        var scene = Scene()
        let operation = try self.packed(scene.operation(.extend(key("db"), holder: "a", milliseconds: 5_000)))
        #expect(granted("", 1, 5_000).completed(with: operation) == granted("a", 1, 5_000))
        let revoke = scene.operation(.revoke(key("db"), holder: "a", force: false))
        #expect(granted("", 1, 5_000).completed(with: revoke) == granted("", 1, 5_000))
    }

    @Test(
        "an extension in either form finds the remaining time only of its holder's lease",
        arguments: [
            (key("db"), "a", 5_000), (key("db"), "b", nil), (key("web"), "a", nil),
            (key("db", namespace: "other"), "a", nil),
        ] as [(LeaseKey, Holder, UInt64?)]
    )
    func remainingTime(key: LeaseKey, holder: Holder, expected: UInt64?) throws {
        var scene = Scene()
        scene.claim(by: "a")
        let plain = scene.operation(.extend(key, holder: holder, milliseconds: 9_000))
        #expect(try [plain, self.packed(plain)].map(scene.state.remainingMilliseconds) == [expected, expected])
    }
}
