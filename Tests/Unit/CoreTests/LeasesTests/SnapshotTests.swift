import HoldfastUtilities
import Testing

@testable import HoldfastLeases

@Suite struct SnapshotTests {
    /// A state with extended, revoked and pinned leases, pins of free leases, and stored results.
    static func full() -> LeaseState {
        var scene = Scene()
        for number in 0..<30 {
            scene.apply(
                .claim(key("l\(number)", model: "m\(number % 4)"), holder: "h\(number % 3)", milliseconds: 60_000)
            )
        }
        scene.claim("a", by: "x", clock: 1_000)
        scene.claim("b", by: "x")
        scene.extend("a", by: "x", for: 30_000, clock: 2_000)
        scene.extend("a", by: "y")
        scene.revoke("b", by: nil)
        scene.pin("a", by: "p")
        scene.pin("a", by: "q")
        scene.pin("free", by: "p")
        scene.unpin("other", by: "p")
        scene.revoke("none", by: "x")
        scene.revoke("l1", by: nil, force: true)
        return scene.state
    }

    @Test("a snapshot contains the whole state")
    func roundTrip() throws {
        let state = Self.full()
        let bytes = state.encodedSnapshot()
        let restored = try LeaseState(decoding: bytes)
        #expect(restored.encodedSnapshot() == bytes)
        #expect(restored.globalTime == state.globalTime)
        #expect(restored.lastToken == state.lastToken)
        #expect(restored.count == state.count)
        #expect(restored.nextExpiry == state.nextExpiry)
        #expect(restored.storedResultCount == state.storedResultCount)
        #expect(restored.allLeases.map(\.0) == state.allLeases.map(\.0))
        #expect(restored.allLeases.map(\.1) == state.allLeases.map(\.1))
        for name in ["a", "free", "other"] { #expect(restored.pins(key(name)) == state.pins(key(name))) }
        #expect(restored.lease(key("b"))?.isRevoking == true)
        #expect(restored.digest == state.digest)
        let empty = LeaseState().encodedSnapshot()
        #expect(try LeaseState(decoding: empty).encodedSnapshot() == empty)
    }

    @Test("restored results expire on time when the lower 16 bits of their intervals wrap around")
    func wrappedIntervals() throws {
        var scene = Scene()
        let start: UInt64 = 65_536 * 64 - 30_000
        scene.tick(start)
        scene.claim(by: "x")
        scene.state = try LeaseState(decoding: scene.state.encodedSnapshot())
        scene.tick(start + 70_000)
        #expect(scene.state.storedResultCount == 1)
        scene.tick(start + 70_064)
        #expect(scene.state.storedResultCount == 0)
    }

    @Test("a frozen state has the same snapshot and leases after the original has changed")
    func frozen() {
        var state = Self.full()
        let (bytes, leases) = (state.encodedSnapshot(), state.allLeases)
        let frozen = state.frozen
        _ = state.apply(LeaseBatch(clock: at(300_000), operations: []))
        #expect(frozen.encodedSnapshot() == bytes)
        #expect(state.encodedSnapshot() != bytes)
        let copy = frozen.list(limit: .max)
        #expect(copy.map(\.0) == leases.map(\.0))
        #expect(copy.map(\.1) == leases.map(\.1))
    }

    @Test("a restored state returns the same results as the original")
    func goesOn() throws {
        var state = Self.full()
        var restored = try LeaseState(decoding: state.encodedSnapshot())
        let retry = LeaseOperation(
            id: OperationID(high: 7, low: 31),
            notAfter: at(61_000),
            command: .claim(key("a"), holder: "x", milliseconds: 5_000)
        )
        for clock: UInt64 in [2_000, 6_001, 32_000, 61_000, 300_000] {
            let batch = LeaseBatch(clock: at(clock), operations: [retry])
            let (one, other) = (state.apply(batch), restored.apply(batch))
            #expect(one.results == other.results)
            #expect(one.events == other.events)
        }
        #expect(state.encodedSnapshot() == restored.encodedSnapshot())
    }

    @Test("two states with the same entries have the same snapshot")
    func canonical() {
        #expect(Self.full().encodedSnapshot() == Self.full().encodedSnapshot())
        #expect(Self.full().digest == Self.full().digest)
    }

    @Test("a damaged or truncated snapshot is rejected")
    func damage() {
        let bytes = Self.full().encodedSnapshot()
        for position in bytes.indices {
            var damaged = bytes
            damaged[position] ^= 1 << UInt8(position % 8)
            #expect(Self.code(damaged) != nil, "byte \(position)")
        }
        for count in stride(from: 0, to: bytes.count, by: 3) { #expect(Self.code(Array(bytes[..<count])) != nil) }
        #expect(Self.code(bytes + [0]) == .damaged)
    }

    @Test("unknown versions and other files cause different errors")
    func version() {
        var bytes = Self.full().encodedSnapshot()
        for version: UInt8 in [0, 6, 11] {
            bytes[4] = version
            #expect(Self.code(bytes) == .unknownVersion)
        }
        #expect(Self.code(Array("SQLite format 3".utf8)) == .notRecognised)
        #expect(Self.code([]) == .truncated)
    }

    @Test(
        "damage with a matching checksum is rejected or decodes to a state with the same encoding",
        arguments: [1, 2, 3, 4] as [UInt64]
    )
    func fuzz(seed: UInt64) throws {
        var random = Seeded(seed)
        let bytes = Self.full().encodedSnapshot()
        var body = Array(bytes.dropLast(8))
        var codes: Set<LeaseCodecError.Code> = []
        for _ in 0..<250 {
            let original = body
            if random.chance(50) {
                body = random.damaged(body)
            } else {
                body[Int.random(in: body.indices, using: &random)] = UInt8.random(in: 0...255, using: &random)
            }
            let withChecksum = Self.withChecksum(body)
            do throws(LeaseCodecError) {
                let state = try LeaseState(decoding: withChecksum)
                #expect(state.encodedSnapshot() == withChecksum, "seed \(seed)")
            } catch {
                codes.insert(error.code)
            }
            body = original
        }
        #expect(codes.contains(.inconsistent) && codes.contains(.tooLarge), "\(codes)")
        #expect(!codes.contains(.damaged))
    }

    @Test("a snapshot that violates the rules of the state is rejected")
    func rules() throws {
        func head(time: UInt64, token: UInt64, groups: Int) -> [UInt8] {
            var bytes = Array("HFLS".utf8) + [8]
            bytes.append(varint: time)
            bytes.append(varint: token)
            bytes.append(varint: UInt64(groups))
            if groups > 0 {
                bytes.append(text: "lease")
                bytes.append(text: "model")
            }
            return bytes
        }
        func lease(_ name: String = "db", token: UInt64, end: UInt64 = 2_000, holder: String = "x") -> [UInt8] {
            var bytes: [UInt8] = [0]
            bytes.append(text: name)
            bytes.append(text: holder)
            bytes.append(varint: token)
            bytes.append(varint: end)
            bytes.append(flag: false)
            return bytes
        }
        func snapshot(_ leases: [UInt8]..., results: [[UInt8]] = []) -> [UInt8] {
            var bytes = head(time: 1_000, token: 5, groups: 1)
            bytes.append(varint: UInt64(leases.count))
            for lease in leases { bytes += lease }
            bytes += [0, 0, 0, 0, 0]  // No pins, no candidates, and no rejections of any priority.
            bytes.append(varint: UInt64(results.count))
            for result in results { bytes += result }
            // Append the remaining parts of a snapshot, copied from the snapshot of an empty state. They are the
            // history, the table of accounts, the base for watch cursors, and the salt.
            bytes += LeaseState().encodedSnapshot().dropFirst(15).dropLast(8)
            return Self.withChecksum(bytes)
        }
        #expect(Self.code(snapshot(lease(token: 5))) == nil)
        #expect(Self.code(snapshot(lease(token: 6))) == .tooLarge)
        #expect(Self.code(snapshot(lease(token: 0))) == .inconsistent)
        #expect(Self.code(snapshot(lease(token: 5, end: 86_401_001))) == .tooLarge)
        #expect(Self.code(snapshot(lease(token: 5, holder: ""))) == .inconsistent)
        #expect(Self.code(snapshot(lease(token: 5, holder: "a\nb"))) == .inconsistent)
        #expect(Self.code(snapshot(lease(token: 4), lease("other", token: 5))) == nil)
        #expect(Self.code(snapshot(lease(token: 5), lease("other", token: 4))) == .inconsistent)
        #expect(Self.code(snapshot(lease(token: 5), lease("other", token: 5))) == .inconsistent)
        #expect(Self.code(snapshot(lease(token: 4), lease(token: 5))) == .inconsistent)
        #expect(
            Self.code(Self.withChecksum(head(time: 1_000, token: 5, groups: 1) + Array(repeating: 0, count: 6))) != nil
        )

        /// Encodes a stored result.
        ///
        /// - Parameters:
        ///   - first: the first byte, with the kind and flags.
        ///   - intervals: how much later this result expires than the previous one, in intervals of 64 ms.
        func result(_ first: UInt8, _ low: UInt64?, intervals: UInt64? = nil, token: UInt64? = nil) -> [UInt8] {
            var bytes: [UInt8] = [first]
            if let low { bytes.append(OperationID(high: 1, low: low)) }
            if let intervals { bytes.append(varint: intervals) }
            bytes.append(word32: .max)
            if let token { bytes.append(varint: token) }
            return bytes
        }
        func results(_ results: [UInt8]...) -> [UInt8] { snapshot(lease(token: 5), results: results) }
        let notHeld = StoredOutcome.Kind.notHeld.rawValue
        let (granted, revoked) = (StoredOutcome.Kind.granted.rawValue, StoredOutcome.Kind.revoked.rawValue)
        let (follows, same) = (ResultEncoding.hasNextID, ResultEncoding.hasSameInterval)
        let first = result(notHeld, 1, intervals: 3)
        #expect(
            Self.code(results(first, result(notHeld | follows | same, nil), result(notHeld, 0, intervals: 1))) == nil
        )
        #expect(Self.code(results(first, result(notHeld | same, 9), result(notHeld | same, 7))) == .inconsistent)
        #expect(Self.code(results(first, result(notHeld, 1, intervals: 1))) == .inconsistent)
        #expect(Self.code(results(first, result(notHeld | same, 2))) == .inconsistent)
        #expect(Self.code(results(first, result(notHeld, 9, intervals: 0))) == .inconsistent)
        #expect(Self.code(results(result(notHeld | follows, nil, intervals: 3))) == .inconsistent)
        #expect(Self.code(results(result(notHeld, 1, intervals: 1 << 20))) == .tooLarge)
        for kind: UInt8 in [0, 15, 0x43, 0x83] {
            #expect(Self.code(results(result(kind, 1, intervals: 3))) == .inconsistent)
        }
        #expect(Self.code(results(result(granted, 1, intervals: 3, token: 5))) == nil)
        #expect(Self.code(results(result(granted, 1, intervals: 3, token: 6))) == .tooLarge)
        #expect(Self.code(results(result(granted, 1, intervals: 3, token: 0))) == .inconsistent)
        #expect(Self.code(results(result(revoked, 1, intervals: 3, token: 5))) != nil)
    }

    @Test("results of consecutive ids have a short encoding")
    func compact() throws {
        var state = LeaseState()
        let operations = (0..<200 as Range<UInt64>).map { number in
            LeaseOperation(
                id: OperationID(high: 1, low: number),
                notAfter: at(9_000),
                command: .claim(key("db"), holder: number == 0 ? "x" : "y", milliseconds: 5_000)
            )
        }
        _ = state.apply(LeaseBatch(clock: .zero, operations: operations))
        let bytes = state.encodedSnapshot()
        #expect(bytes.count < 200 * 7 + 100)
        let restored = try LeaseState(decoding: bytes)
        for operation in operations {
            let id = operation.id
            #expect(restored.storedResult(of: id, key: key("db")) == state.storedResult(of: id, key: key("db")))
        }
    }

    static func withChecksum(_ body: [UInt8]) -> [UInt8] {
        var hash = StableHash()
        body.withUnsafeBytes { hash.combine(bytes: $0) }
        var bytes = body
        bytes.append(word: hash.value)
        return bytes
    }

    private static func code(_ bytes: [UInt8]) -> LeaseCodecError.Code? {
        do throws(LeaseCodecError) {
            _ = try LeaseState(decoding: bytes)
            return nil
        } catch {
            return error.code
        }
    }
}
