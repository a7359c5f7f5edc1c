import HoldfastResources
import Leases
import RPC
import Testing
import Utilities

@testable import APIServerManifold

@Suite struct BulkFastPathTests {
    private static let model = "m-1"
    private static let id = "0123456789abcdef0123456789ABCDEF"
    private static let now = GlobalTime(milliseconds: 1_000)

    private typealias Call = (operations: [LeaseOperation], timeout: Duration)

    private func read(_ text: String, _ method: BulkFastPath.Method = .extend) -> Call? {
        Array(text.utf8).withUnsafeBufferPointer {
            BulkFastPath.read(method, $0, model: Self.model, now: Self.now, ids: OperationIDs())
        }
    }

    /// Reads a call with the general parser, which accepts all valid calls. The tests compare `BulkFastPath` with it.
    /// `limits` contains the `notAfter` of each operation. Returns `nil` if the call or one of its items is invalid.
    private func readGenerally(_ text: String) -> (commands: [LeaseCommand], timeout: Duration, limits: [GlobalTime])? {
        guard let value = try? JSONValue.parse(text), let bulk = try? BulkParameters(value) else { return nil }
        var commands: [LeaseCommand] = []
        var limits: [GlobalTime] = []
        for value in bulk.items {
            let known: Set<String> = ["holder", "duration-ms", "operation-id", "not-after-ms"]
            guard let item = try? LeaseItem(value, knowing: known, model: Self.model),
                let holder = try? item.holder(), let duration = try? item.duration(),
                case .success = Result(catching: { try item.operationID() }),
                case .success(let limit) = Result(catching: { try item.notAfter(now: Self.now) })
            else { return nil }
            commands.append(.extend(item.key, holder: holder, milliseconds: duration))
            limits.append(limit)
        }
        return (commands, bulk.timeout, limits)
    }

    @Test("the fast path reads a call in the usual form")
    func reads() throws {
        let text = #"""
            {"timeout-ms": 60, "leases": [
             {"lease":"a","holder":"h","duration-ms":2000,"operation-id":"0123456789abcdef0123456789ABCDEF","not-after-ms":5},
             {"model":"m-1","namespace":"singular-controller","duration-ms":86400000,"holder":"h","lease":"b"}]}
            """#
        let call = try #require(self.read(text))
        #expect(call.timeout == .milliseconds(60))
        let first = LeaseKey(namespace: "lease", model: "m-1", name: "a")
        let second = LeaseKey(namespace: "singular-controller", model: "m-1", name: "b")
        #expect(
            call.operations.map(\.command) == [
                .extend(first, holder: "h", milliseconds: 2_000),
                .extend(second, holder: "h", milliseconds: 86_400_000),
            ]
        )
        #expect(call.operations[0].id == OperationID(hexadecimal: Self.id))
        #expect(call.operations.map(\.notAfter) == [GlobalTime(milliseconds: 5), .zero])
        let claim = try #require(self.read(text, .claim))
        #expect(claim.operations[0].command == .claim(first, holder: "h", milliseconds: 2_000))
    }

    @Test(
        "the fast path leaves unusual and invalid calls to the general path",
        arguments: [
            #"{}"#, #"{"leases":[]}"#, #"{"leases":[ITEM],"leases":[ITEM]}"#, #"{"leases":[ITEM],"colour":1}"#,
            #"{"leases":[ITEM],"timeout-ms":0}"#, #"{"leases":[ITEM],"timeout-ms":60001}"#,
            #"{"leases":[ITEM],"timeout-ms":1e3}"#, #"{"leases":[ITEM],"timeout-ms":05}"#,
            #"{"leases":[ITEM],"timeout-ms":null}"#, #"{"leases":[ITEM]}x"#, #"{"leases":[ITEM,]}"#, #"[ITEM]"#,
            #"{"leases":[{"lease":"a","holder":"h"}]}"#, #"{"leases":[{"lease":"a","duration-ms":2000}]}"#,
            #"{"leases":[{"holder":"h","duration-ms":2000}]}"#,
            #"{"leases":[{"lease":"","holder":"h","duration-ms":2000}]}"#,
            #"{"leases":[{"lease":"a","holder":"h","duration-ms":1999}]}"#,
            #"{"leases":[{"lease":"a","holder":"h","duration-ms":2000,"model":"m-2"}]}"#,
            #"{"leases":[{"lease":"a","holder":"h","duration-ms":2000,"not-after-ms":5}]}"#,
            #"{"leases":[{"lease":"a","holder":"h","duration-ms":2000,"operation-id":"5"}]}"#,
            #"{"leases":[{"lease":"a","holder":"h","duration-ms":2000,"lease":"b"}]}"#,
            #"{"leases":[{"lease":"a\n","holder":"h","duration-ms":2000}]}"#,
            #"{"leases":[{"lease":"ä","holder":"h","duration-ms":2000}]}"#,
            "{\"leases\":[{\"lease\":\"a\u{7f}\",\"holder\":\"h\",\"duration-ms\":2000}]}",
            #"{"leases":[{"lease":"a","holder":"h","duration-ms":2000,"operation-id":"0123456789abcdef0123456789ABCDEF","not-after-ms":121001}]}"#,
        ]
    )
    func unusual(text: String) {
        let item = #"{"lease":"a","holder":"h","duration-ms":2000}"#
        #expect(self.read(text.replacing("ITEM", with: item)) == nil)
    }

    @Test(
        "a large call of Extend gives the same operations and the same log entry as its items alone",
        arguments: [3, 511, 512]
    )
    func largeCall(instanceBytes: Int) throws {
        let extras = [
            "", #","namespace":"session","token":7"#, #","namespace":"session""#, #","not-after-ms":5"#,
            #","namespace":"singular-controller""#, #","instance":"\#(String(repeating: "i", count: instanceBytes))""#,
        ]
        let items = (0..<24).map { number in
            let holder = number == 5 ? String(repeating: "h", count: 512) : "h\(number)"
            return
                #"{"lease":"l\#(number)","holder":"\#(holder)","duration-ms":\#(2_000 + number),"operation-id":"\#(Self.id)"\#(extras[number % 6])}"#
        }
        // Read the items as claims, because the parser never packs claims.
        let expected = try items.map { item in
            let text = #"{"leases":[\#(item.replacing(#","token":7"#, with: ""))]}"#
            var operation = try #require(self.read(text, .claim)).operations[0]
            if case .claim(let key, let holder, let time) = operation.command {
                operation.command = .extend(key, holder: holder, milliseconds: time)
            }
            if item.contains("token") { operation.token = FencingToken(7) }
            return operation
        }
        let operations = try #require(self.read(#"{"leases":[\#(items.joined(separator: ","))]}"#)).operations
        #expect(operations == expected && operations.allSatisfy(\.isPacked))
        #expect(
            LeaseBatch(clock: .zero, operations: operations).encoded()
                == LeaseBatch(clock: .zero, operations: expected).encoded()
        )
    }

    @Test("operations without an id get consecutive ids that start at a random value")
    func missingIDs() throws {
        let item = #"{"lease":"a","holder":"h","duration-ms":2000}"#
        let text = #"{"leases":["# + Array(repeating: item, count: 3).joined(separator: ",") + "]}"
        let ids = try #require(self.read(text)).operations.map(\.id)
        #expect(Set(ids.map(\.high)).count == 1)
        #expect(ids.map(\.low) == [0, 1, 2].map { ids[0].low &+ $0 })
        #expect(try #require(self.read(text)).operations[0].id != ids[0])
    }

    @Test("the fast path leaves calls that exceed a limit to the general path")
    func bounds() {
        let item = #"{"lease":"a","holder":"h","duration-ms":2000}"#
        func call(_ count: Int) -> String {
            #"{"leases":["# + Array(repeating: item, count: count).joined(separator: ",") + "]}"
        }
        #expect(self.read(call(1_000))?.operations.count == 1_000)
        #expect(self.read(call(1_001)) == nil)
        let name = String(repeating: "a", count: 512)
        #expect(self.read(#"{"leases":["# + item.replacing(#""a""#, with: "\"\(name)\"") + "]}") != nil)
        #expect(self.read(#"{"leases":["# + item.replacing(#""a""#, with: "\"\(name)a\"") + "]}") == nil)
    }

    @Test("the fast path reads the same operations as the general path", arguments: 0..<8 as Range<UInt64>)
    func agrees(seed: UInt64) {
        let sample = #"""
            {"leases":[{"lease":"a b","namespace":"lease","holder":"holder-1","duration-ms":2000,"operation-id":"0123456789abcdef0123456789ABCDEF","not-after-ms":500},{"lease":"b","model":"m-1","holder":"h","duration-ms":30000}],"timeout-ms":5000}
            """#
        var random = SeededGenerator(seed: seed)
        let randomBytes = Array(#"{}[]",:\0123456789.eE+-tfnul ab"#.utf8) + [0x00, 0x7f, 0xc3, 0xa4, 0xff, 0x09, 0x0a]
        var accepted = 0
        for _ in 0..<4_000 {
            var bytes = Array(sample.utf8)
            for _ in 0..<Int.random(in: 0...2, using: &random) {
                let position = Int.random(in: 0..<bytes.count, using: &random)
                switch Int.random(in: 0..<3, using: &random) {
                case 0: bytes[position] = randomBytes.randomElement(using: &random) ?? 0
                case 1: bytes.remove(at: position)
                default: bytes.insert(randomBytes.randomElement(using: &random) ?? 0, at: position)
                }
            }
            guard
                let read = bytes.withUnsafeBufferPointer({
                    BulkFastPath.read(.extend, $0, model: Self.model, now: Self.now, ids: OperationIDs())
                })
            else { continue }
            accepted += 1
            let text = String(decoding: bytes, as: UTF8.self)
            guard let expected = self.readGenerally(text) else {
                Issue.record("seed \(seed): the fast path accepted a call that the general path rejects: \(text)")
                continue
            }
            #expect(read.operations.map(\.command) == expected.commands, "seed \(seed): \(text)")
            #expect(read.operations.map(\.notAfter) == expected.limits, "seed \(seed): \(text)")
            #expect(read.timeout == expected.timeout, "seed \(seed): \(text)")
        }
        #expect(accepted > 500, "seed \(seed)")
    }
}
