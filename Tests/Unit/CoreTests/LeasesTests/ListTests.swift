import Testing

@testable import HoldfastLeases

@Suite struct ListTests {
    private static func filled() -> Scene {
        var scene = Scene()
        for namespace in ["ns1", "ns2"] {
            for model in ["m1", "m2"] {
                for name in ["web", "db-2", "db-1", "cache"] {
                    scene.apply(
                        .claim(key(name, model: model, namespace: namespace), holder: "x", milliseconds: 5_000)
                    )
                }
            }
        }
        return scene
    }

    @Test("leases are listed in the order of their keys")
    func order() {
        let keys = Self.filled().state.list(limit: 100).map(\.0)
        #expect(keys.count == 16)
        #expect(keys == keys.sorted())
        #expect(Self.filled().state.allLeases.map(\.0) == keys)
    }

    @Test("a list can be limited to a namespace, a model and a prefix")
    func filters() {
        let state = Self.filled().state
        #expect(state.list(namespace: "ns1", limit: 100).count == 8)
        #expect(state.list(namespace: "ns1", model: "m2", limit: 100).count == 4)
        #expect(state.list(namespace: "ns1", model: "m2", prefix: "db-", limit: 100).map(\.0.name) == ["db-1", "db-2"])
        #expect(state.list(prefix: "w", limit: 100).count == 4)
        #expect(state.list(namespace: "other", limit: 100).isEmpty)
    }

    @Test("a search finds any part of a name, and respects the other filters")
    func search() {
        let state = Self.filled().state
        for text in ["b-", "-2", "db-1"] {
            let all = state.list(namespace: "ns1", limit: 100).map(\.0).filter { $0.name.contains(text) }
            #expect(!all.isEmpty && state.list(namespace: "ns1", search: text, limit: 100).map(\.0) == all)
            #expect(state.list(namespace: "ns1", search: text, after: all[0], limit: 1).map(\.0) == [all[1]])
        }
        #expect(state.list(search: "db-1 and more", limit: 100).isEmpty)
        let longest = String(repeating: "a", count: LeaseLimits.searchBytes - 1) + "b"
        let found = ["a" + longest, String(longest.dropFirst())].map { text in
            text.withBytes { TextSearch(longest)?.isFound(in: $0) }
        }
        #expect(found == [true, false])
    }

    @Test("a long search can be stopped")
    func stoppedSearch() {
        var scene = Scene()
        for number in 1_000..<3_000 { scene.apply(.claim(key("db-\(number)"), holder: "a", milliseconds: 60_000)) }
        let counts = [false, true].map { stops in scene.state.list(search: "2999", limit: 10) { stops }.count }
        #expect(counts == [1, 0])
    }

    @Test("the pages of a list contain every lease once")
    func pages() {
        let state = Self.filled().state
        for limit in 1...17 {
            var keys: [LeaseKey] = []
            while true {
                let page = state.list(after: keys.last, limit: limit)
                if page.isEmpty { break }
                #expect(page.count <= limit)
                keys += page.map(\.0)
            }
            #expect(keys == state.allLeases.map(\.0))
        }
        #expect(state.list(limit: 0).isEmpty)
        #expect(state.list(limit: -1).isEmpty)
    }

    @Test("a listed lease has all its values")
    func content() {
        var scene = Scene()
        scene.claim(by: "x", for: 9_000, clock: 1_000)
        scene.pin(by: "p", clock: 3_000)
        scene.revoke(by: nil)
        let lease = scene.state.list(limit: 1).first?.1
        #expect(
            lease
                == Lease(
                    holder: "x",
                    token: FencingToken(1),
                    end: at(10_000),
                    remainingMilliseconds: 7_000,
                    isPinned: true,
                    isRevoking: true
                )
        )
        #expect(lease == scene.state.lease(key("db")))
    }

    @Test("pages of pinned keys are complete and in order", arguments: [("", ""), ("job-1", ""), ("", "7")])
    func pinnedPages(prefix: String, search: String) {
        var (scene, random, pinned) = (Scene(), Seeded(1), Set<LeaseKey>())
        for _ in 0..<3_000 {
            let name = "job-\(Int.random(in: 0..<400, using: &random))"
            let key = key(name, model: random.pick(["m1", "m2"]), namespace: random.pick(["ns1", "ns2"]))
            let isPinned = random.chance(70)
            scene.state.table.setPins(isPinned ? ["p"] : [], of: key)
            if isPinned { pinned.insert(key) } else { pinned.remove(key) }
        }
        let expected = pinned.filter {
            $0.model == "m2" && $0.name.hasPrefix(prefix) && (search.isEmpty || $0.name.contains(search))
        }.sorted()
        var listed: [LeaseKey] = []
        while listed.count < expected.count {
            let page = scene.state.frozen.pinnedKeys(
                model: "m2",
                prefix: prefix,
                search: search,
                after: listed.last,
                limit: 50
            )
            #expect(page == Array(expected.dropFirst(listed.count).prefix(50)))
            listed += expected.dropFirst(listed.count).prefix(50)
        }
        #expect(expected.count > 50)
    }

    @Test("watchers are told of each change at once, but of only a hand-over while later entries are in flight")
    func awaitedEvents() {
        let claim = LeaseEvent.claimed(key("db"), holder: "y", token: FencingToken(2))
        let handover = [.revoked(key("db"), holder: "x", token: FencingToken(1)), claim]
        #expect([[], [claim], handover].map { $0.areAwaited(isLatest: true) } == [false, true, true])
        #expect([[], [claim], handover].map { $0.areAwaited(isLatest: false) } == [false, false, true])
    }
}
