import HoldfastUtilities
import Testing

@testable import HoldfastLeases

@Suite struct AccountTests {
    private static let user = StoredAccount.active(.user, tokenHash: "00", models: [0])

    private func change(_ name: String, to account: StoredAccount?, in scene: Scene) -> LeaseCommand {
        .changeAccount(name, to: account, version: scene.state.accounts.version)
    }

    @Test("of two changes that are based on the same accounts, only the first is applied, and only once")
    func conflict() {
        var scene = Scene()
        let first = scene.operation(self.change("a", to: Self.user, in: scene))
        let second = scene.operation(self.change("b", to: Self.user, in: scene))
        #expect([first, second, first].map { scene.apply($0).0 } == [.accountChanged, .notHeld, .accountChanged])
        #expect(scene.state.accounts.accounts == ["a": Self.user])
        #expect(scene.apply(self.change("a", to: nil, in: scene)) == .accountChanged)
        #expect(scene.state.accounts.accounts == [:] && scene.state.accounts.version == 2)
    }

    @Test("a snapshot contains the accounts and models")
    func snapshot() throws {
        var scene = Scene()
        scene.apply(self.change("a", to: Self.user, in: scene))
        scene.apply(.changeModel("a", to: StoredModel(uuid: "u", number: 2, tokensAbove: 0), version: 1))
        #expect(scene.state.accounts.count == 2)
        #expect(try LeaseState(decoding: scene.state.encodedSnapshot()).accounts == scene.state.accounts)
    }

    @Test("a full table accepts changes and removals, but no new account")
    func limit() {
        var scene = Scene()
        for number in 1..<LeaseLimits.accounts { scene.state.accounts.accounts["\(number)"] = Self.user }
        let changes: [(String, StoredAccount?)] = [
            ("last", Self.user), ("more", Self.user), ("1", .removedAdministrator), ("2", nil), ("é", Self.user),
        ]
        let results = changes.map { scene.apply(self.change($0, to: $1, in: scene)) }
        #expect(results.map { $0 == .accountChanged } == [true, false, true, true, false])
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
        // Queuing for the same lease again does not increase the account's usage, and a revoke reduces the usage
        // immediately.
        scene.apply(.candidate(key("db3"), holder: "alice", milliseconds: 5_000, priority: 0, requestsHandover: false))
        scene.apply(.revoke(key("db0"), holder: "alice", force: false))
        #expect(scene.state.usage(of: "alice", in: ["model"]).leases == 3)
        scene.state.globalTime = scene.state.globalTime.advanced(byMilliseconds: 6_000)
        scene.state.removeEndedCandidacies()
        #expect(scene.state.usage(of: "alice", in: ["model"]).leases == 2)
    }

    private static func rotation(keeping milliseconds: UInt64) -> LeaseCommand {
        .rotateToken("a", to: Self.user, oldHash: "11", milliseconds: milliseconds, version: 0)
    }

    @Test("an old token survives a snapshot and a change of models, and ends after its time")
    func oldToken() throws {
        var scene = Scene()
        #expect(scene.apply(Self.rotation(keeping: 5_000)) == .accountChanged)
        scene.apply(.changeAccount("a", to: .active(.user, tokenHash: "00", models: [0, 1]), version: 1))
        scene.state = try LeaseState(decoding: scene.state.encodedSnapshot())
        scene.tick(5_000)
        #expect(scene.state.accounts.oldTokens["a"]?.hash == "11")
        #expect(scene.state.restored(Founding(date: 0, salt: 0), backupDate: 0).accounts.oldTokens.isEmpty)
        scene.tick(6_000)
        #expect(scene.state.accounts.oldTokens.isEmpty && scene.state.accounts.version == 3)
    }

    @Test(
        "a removal or a plain rotation ends the old token at once",
        arguments: [nil, StoredAccount.active(.user, tokenHash: "22", models: [0])]
    )
    func endedOldToken(account: StoredAccount?) {
        var scene = Scene()
        scene.apply(Self.rotation(keeping: 5_000))
        scene.apply(.changeAccount("a", to: account, version: 1))
        #expect(scene.state.accounts.oldTokens.isEmpty)
    }

    @Test("the longest time for an old token does not overflow")
    func longestOldToken() {
        var scene = Scene()
        scene.apply(Self.rotation(keeping: .max), clock: 1_000)
        #expect(scene.state.accounts.oldTokens["a"]?.end == .max)
    }
}

@Suite struct SortedListTests {
    @Test("slots stay sorted while thousands are added and removed, and a search reads few of them")
    func random() {
        var (sorted, expected, generator) = (SortedList<Int>(), Set<Int>(), SeededGenerator(seed: 1))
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
        var (sorted, comparisons, found) = (SortedList<Int>(), 0, [Int]())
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
