import Testing
import Utilities

@testable import Leases

@Suite struct AccountTests {
    private func change(_ scene: inout Scene, _ name: String, to record: String?) -> LeaseOperation {
        let template = scene.operation(.pin(key("db"), entity: "x"))
        var operation = scene.state.accounts.operation(template.id, setting: name, to: record)
        operation.notAfter = template.notAfter
        return operation
    }

    @Test("of two changes that are based on the same accounts, only the first is applied, and only once")
    func conflict() {
        var scene = Scene()
        let (first, second) = (self.change(&scene, "a", to: "one"), self.change(&scene, "b", to: "two"))
        #expect([first, second, first].map { scene.apply($0).0 } == [.accountChanged, .notHeld, .accountChanged])
        #expect(scene.state.accounts.records == ["a": "one"])
        #expect(scene.apply(self.change(&scene, "a", to: nil)).0 == .accountChanged)
        #expect(scene.state.accounts.records == [:] && scene.state.accounts.version == 2)
    }

    @Test("entries and snapshots have a new version only if they contain accounts")
    func formats() throws {
        var scene = Scene()
        #expect(scene.state.encodedSnapshot()[4] == 4)
        let batch = LeaseBatch(clock: at(0), operations: [self.change(&scene, "a", to: "one")])
        var entry = batch.encoded()
        #expect(entry[2] == 6)
        #expect(try LeaseBatch(decoding: entry) == batch)
        _ = try scene.state.apply(entry: entry)
        let snapshot = scene.state.encodedSnapshot()
        #expect(snapshot[4] == 5)
        #expect(try LeaseState(decoding: snapshot).accounts == scene.state.accounts)
        entry[2] = 5
        #expect(throws: LeaseCodecError.self) { try LeaseBatch(decoding: entry) }
    }

    @Test("a full table accepts changes and removals, but no new account")
    func limit() {
        var table = AccountTable()
        table.records = Dictionary(uniqueKeysWithValues: (1..<LeaseLimits.accounts).map { ("\($0)", "x") })
        let changes: [(String, String?)] = [("last", "x"), ("more", "x"), ("1", "y"), ("2", nil), ("é", "x")]
        #expect(changes.map { table.set($0, to: $1, version: table.version + 1) } == [true, false, true, true, false])
    }

    @Test("leases, candidacies and pins are counted for the user whose name they have")
    func usage() {
        var scene = Scene()
        for (index, holder) in ["alice", Holder("alice/x", instance: "1"), "user-alice", "alicia"].enumerated() {
            scene.claim("db\(index)", by: holder)
        }
        scene.apply(.candidate(key("db3"), holder: "alice", milliseconds: 5_000, priority: 0, requestsHandover: false))
        scene.apply(.pin(key("db"), entity: "user-alice"))
        #expect(
            scene.state.usage(of: "alice", in: ["model"]).leases == 4
                && scene.state.usage(of: "alice", in: ["model"]).pins == 1
        )
        #expect(scene.state.usage(of: "bob", in: ["model"]) == Usage())
        // A repeated candidacy counts once, and a revoke takes effect immediately.
        scene.apply(.candidate(key("db3"), holder: "alice", milliseconds: 5_000, priority: 0, requestsHandover: false))
        scene.apply(.revoke(key("db0"), holder: "alice", force: false))
        #expect(scene.state.usage(of: "alice", in: ["model"]).leases == 3)
        scene.state.globalTime = scene.state.globalTime.advanced(byMilliseconds: 6_000)
        scene.state.removeEndedCandidacies(since: .zero)
        #expect(scene.state.usage(of: "alice", in: ["model"]).leases == 2)
    }
}

@Suite struct SortedSlotsTests {
    @Test("slots stay sorted while thousands are added and removed, and a search reads few of them")
    func random() {
        var (sorted, expected, generator) = (SortedSlots(), Set<Int>(), SeededGenerator(seed: 1))
        for step in 0..<12_000 {
            let slot = Int.random(in: 0..<4_000, using: &generator)
            if step < 3_000 || step % 20 == 0 {
                if expected.insert(slot).inserted { sorted.insert(slot, at: sorted.position { $0 < slot }) }
            } else if expected.remove(slot) != nil {
                sorted.remove(at: sorted.positionNearLastChange(of: slot) ?? sorted.position { $0 < slot })
            }
            guard step % 500 == 0 else { continue }
            var (found, comparisons) = ([Int](), 0)
            let start = sorted.position {
                comparisons += 1
                return $0 < slot
            }
            sorted.forEach(from: start) {
                found.append($0)
                return true
            }
            #expect(found == expected.filter { $0 >= slot }.sorted())
            #expect(comparisons < 20)
        }
    }

    @Test("consecutive slots are added and removed with few comparisons")
    func consecutive() {
        var (sorted, comparisons, found) = (SortedSlots(), 0, [Int]())
        for (step, slot) in (Array(0..<2_000) + Array(1..<1_999)).enumerated() {
            let position = sorted.position {
                comparisons += 1
                return $0 < slot
            }
            if step < 2_000 { sorted.insert(slot, at: position) } else { sorted.remove(at: position) }
            guard step == 2_200 else { continue }
            #expect(comparisons < 2 * step)
            #expect(sorted.positionNearLastChange(of: slot + 10)?.index == 10)
        }
        sorted.forEach(from: (0, 0)) {
            found.append($0)
            return true
        }
        #expect(found == [0, 1_999])
    }
}

@Suite struct LeaseTextsTests {
    @Test("a block without texts uses no memory, and can be used again")
    func emptyBlocks() {
        var texts = LeaseTexts()
        let name = [UInt8](repeating: 120, count: 500)
        func insert() -> UInt32 { name.withUnsafeBytes { texts.insert($0, holder: $0) } }
        let positions = (0..<100).map { _ in insert() }
        for position in positions.dropFirst() { texts.remove(at: position) }
        #expect(texts.bytes == 32 << 10)
        for position in [positions[0], insert()] {
            #expect(texts.withTexts(at: position) { name, _ in Array(name) } == name)
        }
    }
}
