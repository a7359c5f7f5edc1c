import Testing

@testable import HoldfastLeases

@Suite struct CodecTests {
    static let commands: [LeaseCommand] = [
        .claim(key("db"), holder: "x", milliseconds: 30_000),
        .claim(key("Käse 🧀", model: "", namespace: "n"), holder: "", milliseconds: .max),
        .extend(key("db"), holder: "unit-mysql-0", milliseconds: 0),
        .revoke(key("db"), holder: "x", force: false), .revoke(key("db"), holder: nil, force: true),
        .revoke(key("db"), holder: nil, force: false), .pin(key("db"), entity: "machine-0"),
        .unpin(key("db"), entity: "machine-0"), .unpin(key("db"), entity: nil),
        .resolve(key("db"), OperationID(high: 3, low: .max), notAfter: at(70_000)),
        .candidate(key("db"), holder: "x", milliseconds: 0, priority: 7, requestsHandover: true),
        .changeAccount("user-a", to: .active(.user, tokenHash: "00", models: [0, 3]), version: 0),
        .changeAccount("user-a", to: .removedAdministrator, version: 9), .changeAccount("user-a", to: nil, version: 9),
        .changeModel("shop", to: StoredModel(uuid: "u", number: 3, tokensAbove: 9), version: 1),
        .changeModel("shop", to: nil, version: 5),
    ]
    static let operations = commands.enumerated().map { number, command in
        LeaseOperation(
            id: OperationID(high: .max - UInt64(number), low: UInt64(number)),
            notAfter: at(number == 0 ? .max : UInt64(number) * 1_000),
            command: command,
            token: number == 2 ? FencingToken(9) : nil
        )
    }
    static let results: [OperationResult] = [
        granted("x", 1, 30_000), granted("", (1 << 53) - 1, .max), held("Käse", 127, 128), .notHeld, .revoked,
        .revoking(remainingMilliseconds: 0), .revoking(remainingMilliseconds: .max), .pinned(true), .pinned(false),
        .expired, .invalid("duration is 0"), .invalid(""),
        .refused("full"), .resolved(.never), .resolved(.forgotten), .resolved(.applied(granted("x", 1, 30_000))),
        .resolved(.applied(.notHeld)),
    ]

    @Test("every operation is the same after encoding and decoding, alone and in a batch")
    func operationsRoundTrip() throws {
        for operation in Self.operations {
            #expect(try LeaseOperation(decoding: operation.encoded()) == operation)
            var bytes: [UInt8] = [1, 2]
            operation.encode(into: &bytes)
            #expect(try [LeaseOperation](decoding: bytes, from: 2, count: 1) == [operation])
            #expect(operation.encoded().count >= LeaseOperation.shortestEncoding)
        }
        for clock: UInt64 in [0, 127, 128, 1 << 40, .max] {
            for percent in [100, 101, 1_000] {
                let batch = LeaseBatch(clock: at(clock), durationPercent: percent, operations: Self.operations)
                #expect(try LeaseBatch(decoding: batch.encoded()) == batch)
            }
        }
        let empty = LeaseBatch(clock: at(5), operations: [])
        #expect(try LeaseBatch(decoding: empty.encoded()) == empty)
    }

    @Test("every result is the same after encoding and decoding")
    func resultsRoundTrip() throws {
        for result in Self.results { #expect(try OperationResult(decoding: result.encoded()) == result) }
    }

    @Test("the hash of a key does not change, because stored results depend on it")
    func stableHash() {
        #expect(key("db").stableHash & 1_023 == 55)
        #expect(key("db").sheddingBucket == UInt8(key("db").stableHash >> 57))
    }

    @Test("a truncated batch, or one with another byte, is rejected")
    func cut() {
        let bytes = LeaseBatch(clock: at(300), operations: Self.operations).encoded()
        for count in 0..<bytes.count {
            #expect(Self.code { () throws(LeaseCodecError) in try LeaseBatch(decoding: Array(bytes[..<count])) } != nil)
        }
        #expect(Self.code { () throws(LeaseCodecError) in try LeaseBatch(decoding: bytes + [0]) } == .trailingBytes)
        for operation in Self.operations {
            let bytes = operation.encoded()
            for count in bytes.indices {
                #expect(
                    Self.code { () throws(LeaseCodecError) in try LeaseOperation(decoding: Array(bytes[..<count])) }
                        == .truncated
                )
            }
            #expect(
                Self.code { () throws(LeaseCodecError) in try LeaseOperation(decoding: bytes + [0]) } == .trailingBytes
            )
        }
        for result in Self.results {
            let bytes = result.encoded()
            for count in bytes.indices {
                #expect(
                    Self.code { () throws(LeaseCodecError) in try OperationResult(decoding: Array(bytes[..<count])) }
                        == .truncated
                )
            }
            #expect(
                Self.code { () throws(LeaseCodecError) in try OperationResult(decoding: bytes + [0]) } == .trailingBytes
            )
        }
    }

    @Test("unknown versions, kinds and flags cause different errors")
    func unknown() {
        var bytes = LeaseBatch(clock: at(1), operations: [Self.operations[3]]).encoded()
        for version: UInt8 in [0, 7, 12] {
            bytes[2] = version
            #expect(Self.code { () throws(LeaseCodecError) in try LeaseBatch(decoding: bytes) } == .unknownVersion)
        }
        bytes[0] = 0
        #expect(Self.code { () throws(LeaseCodecError) in try LeaseBatch(decoding: bytes) } == .notRecognised)
        for tag: UInt8 in [0, 20, 255] {
            #expect(Self.code { () throws(LeaseCodecError) in try OperationResult(decoding: [tag]) } == .unknownTag)
        }
        #expect(Self.code { () throws(LeaseCodecError) in try OperationResult(decoding: [6, 2]) } == .unknownTag)
        #expect(
            Self.code { () throws(LeaseCodecError) in try OperationResult(decoding: [10, 11]) } == .inconsistent
        )
        let nested = Array(repeating: 10 as UInt8, count: 100_000)
        #expect(Self.code { () throws(LeaseCodecError) in try OperationResult(decoding: nested) } == .inconsistent)
    }

    @Test("numbers, texts and counts that are too large are rejected before anything is allocated")
    func tooLarge() {
        let nine = Array(repeating: 0xff as UInt8, count: 9)
        #expect(
            Self.code { () throws(LeaseCodecError) in try OperationResult(decoding: [5] + nine + [2]) } == .tooLarge
        )
        #expect(
            Self.code { () throws(LeaseCodecError) in try OperationResult(decoding: [5] + nine + [0xff, 0]) }
                == .tooLarge
        )
        #expect(
            Self.code { () throws(LeaseCodecError) in try OperationResult(decoding: [5, 0x80, 0]) } == .inconsistent
        )
        #expect(
            Self.code { () throws(LeaseCodecError) in try OperationResult(decoding: [8, 0x81, 0x08]) } == .tooLarge
        )
        #expect(
            Self.code { () throws(LeaseCodecError) in try OperationResult(decoding: [8, 0xff, 0xff, 0xff, 0xff, 0x7f]) }
                == .tooLarge
        )
        #expect(
            Self.code { () throws(LeaseCodecError) in
                try LeaseBatch(decoding: [0x4c, 0x42, 8, 0, 0, 100, 0xff, 0xff, 0x03])
            }
                == .truncated
        )
        #expect(
            Self.code { () throws(LeaseCodecError) in
                try LeaseBatch(decoding: [0x4c, 0x42, 8, 0, 0, 100, 0xff, 0xff, 0x7f])
            }
                == .tooLarge
        )
        for percent: [UInt8] in [[99], [0xe9, 0x07]] {
            let bytes = [0x4c, 0x42, 8, 0, 0] + percent + [0]
            #expect(Self.code { () throws(LeaseCodecError) in try LeaseBatch(decoding: bytes) } != nil)
        }
        var token = granted("x", 1 << 53, 0).encoded()
        #expect(Self.code { () throws(LeaseCodecError) in try OperationResult(decoding: token) } == .tooLarge)
        token = granted("x", (1 << 53) - 1, 0).encoded()
        #expect(Self.code { () throws(LeaseCodecError) in try OperationResult(decoding: token) } == nil)
    }

    @Test("a text that is not UTF-8 is rejected")
    func notUTF8() {
        for bytes: [UInt8] in [[8, 1, 0x80], [8, 2, 0xc3, 0x28], [8, 3, 0xed, 0xa0, 0x80], [8, 2, 0xc0, 0x80]] {
            #expect(Self.code { () throws(LeaseCodecError) in try OperationResult(decoding: bytes) } == .invalidText)
        }
    }

    @Test("a name that is too long invalidates only its own operation")
    func longNames() throws {
        for name in [String(repeating: "n", count: 10_240), "n" + String(repeating: "é", count: 4_000)] {
            let long = LeaseOperation(
                id: OperationID(high: 0, low: 1),
                notAfter: at(1_000),
                command: .claim(key(name), holder: "x", milliseconds: 5_000)
            )
            let good = LeaseOperation(
                id: OperationID(high: 0, low: 2),
                notAfter: at(1_000),
                command: .claim(key("db"), holder: "x", milliseconds: 5_000)
            )
            let batch = try LeaseBatch(decoding: LeaseBatch(clock: .zero, operations: [long, good]).encoded())
            #expect(batch.operations[1] == good)
            var state = LeaseState()
            let results = state.apply(batch).results
            guard case .invalid = results[0] else {
                Issue.record("\(results[0])")
                return
            }
            #expect(results[1] == granted("x", 1, 5_000))
        }
    }

    @Test("errors describe the problem, its position and a remedy")
    func description() throws {
        let error = try #require(throws: LeaseCodecError.self) { try LeaseBatch(decoding: [0x4c, 0x42, 12]) }
        #expect(
            "\(error)"
                == "invalid lease data: unknown-version at byte 3 (batch); another release wrote it; upgrade this "
                + "controller to that release or a newer one"
        )
    }

    @Test(
        "randomly damaged bytes are rejected or decode to a value with the same encoding",
        arguments: [1, 2, 3, 4] as [UInt64]
    )
    func fuzz(seed: UInt64) throws {
        var random = Seeded(seed)
        let batch = LeaseBatch(clock: at(123_456), operations: Self.operations).encoded()
        for _ in 0..<4_000 {
            let bytes = random.damaged(batch)
            if let value = try? LeaseBatch(decoding: bytes) { #expect(value.encoded() == bytes, "seed \(seed)") }
            let operation = random.damaged(random.pick(Self.operations).encoded())
            if let value = try? LeaseOperation(decoding: operation) {
                #expect(value.encoded() == operation, "seed \(seed)")
            }
            let result = random.damaged(random.pick(Self.results).encoded())
            if let value = try? OperationResult(decoding: result) {
                #expect(value.encoded() == result, "seed \(seed)")
            }
        }
    }

    private static func code<Value>(_ body: () throws(LeaseCodecError) -> Value) -> LeaseCodecError.Code? {
        do throws(LeaseCodecError) {
            _ = try body()
            return nil
        } catch {
            return error.code
        }
    }
}

extension Seeded {
    /// Returns `bytes` with a few random changes.
    mutating func damaged(_ bytes: [UInt8]) -> [UInt8] {
        var bytes = bytes
        for _ in 0..<Int.random(in: 1...3, using: &self) {
            guard !bytes.isEmpty else { return bytes }
            let position = Int.random(in: bytes.indices, using: &self)
            switch Int.random(in: 0..<6, using: &self) {
            case 0: bytes[position] ^= 1 << UInt8.random(in: 0..<8, using: &self)
            case 1: bytes[position] = UInt8.random(in: 0...255, using: &self)
            case 2: bytes.removeSubrange(position...)
            case 3: bytes.remove(at: position)
            case 4: bytes.insert(UInt8.random(in: 0...255, using: &self), at: position)
            default: bytes.swapAt(position, Int.random(in: bytes.indices, using: &self))
            }
        }
        return bytes
    }
}
