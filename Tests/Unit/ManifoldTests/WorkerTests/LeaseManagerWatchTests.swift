import HoldfastController
import HoldfastLeases
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@testable import HoldfastManifolds

@Suite(.timeLimit(.minutes(1))) struct LeaseManagerWatchTests {
    private let query = WatchQuery(namespace: "lease", model: "model", limit: 100)

    private func after(_ cursor: WatchCursor?) -> WatchQuery {
        var query = self.query
        query.after = cursor
        return query
    }

    private func entry(_ index: UInt64, _ names: String..., gap: Bool = false) -> LeaseEvents {
        let events = names.map { LeaseEvent.claimed(key($0), holder: "a", token: FencingToken(index)) }
        return LeaseEvents(index: index, events: events, gap: gap)
    }

    private func history(limit: Int = 100, startsBehind index: UInt64 = 0, _ entries: LeaseEvents...) -> ChangeHistory {
        var history = ChangeHistory(limit: limit)
        _ = history.append(LeaseEvents(index: index, events: [], gap: true))
        for entry in entries { _ = history.append(entry) }
        return history
    }

    @Test("the history stores fewer changes if their names are long")
    func longNames() {
        let name = String(repeating: "x", count: 511)
        #expect(self.history(limit: 16, self.entry(1, name, name, name)).count == 1)
    }

    @Test("guarantee 6: long polls return each change once and in order, and continue from their cursor")
    func longPoll() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let watching = Task { try await test.manager.watch(self.query, timeout: .seconds(9)) }
        try await eventually { test.manager.watchers.count == 1 }
        test.raft.apply([operation(claim("db", for: 2_000), id: 1)])
        let first = try await watching.value
        #expect(first.changes.map(\.kind) == [.claimed] && !first.gap)
        #expect(first.changes[0].holder == "a" && first.changes[0].key == key("db"))
        test.raft.apply([operation(claim("b"), id: 2), operation(claim("c"), id: 3)], clock: 9_000)
        var query = self.after(first.cursor)
        query.limit = 2
        let next = try await test.manager.watch(query, timeout: .seconds(9))
        #expect(next.changes.map(\.kind) == [.expired, .claimed])
        query.after = next.cursor
        let last = try await test.manager.watch(query, timeout: .seconds(9))
        #expect(last.changes.map(\.key.name) == ["c"])
        let end = Task { try await test.manager.watch(self.after(last.cursor), timeout: .seconds(9)) }
        try await eventually { test.manager.watchers.count == 1 }
        try await test.advanceClock(by: .seconds(9))
        #expect(try await end.value == WatchAnswer(changes: [], cursor: last.cursor, gap: false))
        try await test.stop()
    }

    @Test("a watch returns only matching changes, and its cursor moves past the others")
    func filter() throws {
        let history = self.history(self.entry(5, "a-1", "b-1", "a-2"), self.entry(6, "b-2"))
        var query = self.after(WatchCursor(index: 1, offset: 0))
        query.prefix = "a-"
        let answer = try #require(history.answer(query))
        #expect(answer.changes.map(\.key.name) == ["a-1", "a-2"])
        #expect(answer.cursor == WatchCursor(index: 7, offset: 0))
        query.namespace = "other"
        #expect(history.answer(query) == nil)
        query.namespace = nil
        query.limit = 1
        #expect(history.answer(query)?.cursor == WatchCursor(index: 5, offset: 1))
    }

    @Test("guarantee 6: a watch reports a gap if changes after its cursor are no longer stored")
    func dropped() throws {
        let history = self.history(limit: 2, self.entry(5, "a"), self.entry(6, "b"), self.entry(7, "c"))
        let old = try #require(history.answer(self.after(WatchCursor(index: 5, offset: 0))))
        #expect(old.gap && old.changes.map(\.key.name) == ["b", "c"])
        let exact = try #require(history.answer(self.after(WatchCursor(index: 5, offset: 1))))
        #expect(!exact.gap && exact.changes.map(\.key.name) == ["b", "c"])
    }

    @Test("guarantee 6: a cursor is also valid on another controller, even if that controller is behind")
    func otherController() throws {
        let first = self.history(self.entry(5, "a", "b"), self.entry(9, "c"))
        let second = self.history(startsBehind: 4, self.entry(5, "a", "b"))
        var query = self.after(WatchCursor(index: 1, offset: 0))
        query.limit = 1
        let answer = try #require(first.answer(query))
        #expect(second.answer(self.after(answer.cursor))?.changes.map(\.key.name) == ["b"])
        // The first controller returns all changes up to entry 9. The client then continues on the second controller,
        // which is behind. That controller returns nothing until it has a change after entry 9.
        let all = try #require(first.answer(self.after(WatchCursor(index: 1, offset: 0))))
        var behind = second
        #expect(behind.answer(self.after(all.cursor)) == nil)
        _ = behind.append(self.entry(9, "c"))
        #expect(behind.answer(self.after(all.cursor)) == nil)
        _ = behind.append(self.entry(12, "d"))
        #expect(behind.answer(self.after(all.cursor))?.changes.map(\.key.name) == ["d"])
    }

    @Test("guarantee 6: after a restart, repeated entries are ignored, and missed entries are reported as a gap")
    func restart() throws {
        var history = self.history(self.entry(5, "a"), self.entry(6, "b"))
        // Simulate a restart of Raft. It begins with the state after entry 5, and applies entry 6 again.
        _ = history.append(LeaseEvents(index: 5, events: [], gap: true))
        _ = history.append(self.entry(6, "b"))
        _ = history.append(self.entry(7, "c"))
        let cursor = WatchCursor(index: 6, offset: 0)
        #expect(history.answer(self.after(cursor)).map { $0.changes.map(\.key.name) } == ["b", "c"])
        #expect(history.answer(self.after(cursor))?.gap == false)
        // Simulate that Raft gets a snapshot that contains the entries up to 20. It does not apply these entries one by
        // one, so their events are missing.
        _ = history.append(LeaseEvents(index: 20, events: [], gap: true))
        let missed = try #require(history.answer(self.after(WatchCursor(index: 8, offset: 0))))
        #expect(missed == WatchAnswer(changes: [], cursor: WatchCursor(index: 21, offset: 0), gap: true))
        #expect(history.answer(self.after(missed.cursor)) == nil)
        // Another client has received the changes up to entry 20 from another controller. It has missed nothing, so no
        // gap is reported to it.
        _ = history.append(self.entry(21, "d"))
        let unharmed = try #require(history.answer(self.after(WatchCursor(index: 21, offset: 0))))
        #expect(!unharmed.gap && unharmed.changes.map(\.key.name) == ["d"])
    }

    @Test("guarantee 6: if the feed has dropped entries, a watch reports a gap at that position")
    func slowReader() throws {
        let history = self.history(self.entry(5, "a"), self.entry(9, "d", gap: true))
        let answer = try #require(history.answer(self.after(WatchCursor(index: 5, offset: 0))))
        #expect(answer.gap && answer.changes.map(\.key.name) == ["d"])
    }

    @Test("guarantee 6: a waiting watch immediately reports a gap when Raft restarts")
    func waitingGap() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let watching = Task { try await test.manager.watch(self.query, timeout: .seconds(9)) }
        try await eventually { test.manager.watchers.count == 1 }
        test.raft.stop()
        let next = FakeRaft(id: 1, leader: 2)
        next.apply([operation(claim("db"))])
        test.setRaft(next)
        #expect(try await watching.value.gap)
        try await test.stop()
    }

    @Test("a cancelled watch ends immediately, and watches above the limit are rejected")
    func bounds() async throws {
        let test = try await ManagerUnderTest(leader: 2)
        let watching = Task { try await test.manager.watch(self.query, timeout: .seconds(9)) }
        try await eventually { test.manager.watchers.count == 1 }
        watching.cancel()
        await #expect(throws: CancellationError.self) { try await watching.value }
        #expect(test.manager.watchers.count == 0)
        let watchers = LeaseWatchers(limit: 10)
        let refused = Counter()
        for _ in 0..<10 { _ = watchers.add(self.query) { _ in } }
        #expect(watchers.count == 10)
        #expect(
            watchers.add(self.query) { if case .failure = $0 { refused.add() } } == nil && refused.value == 1
        )
        try await test.stop()
        var history = ChangeHistory(limit: 10_000)
        for index in 1...6_000 as ClosedRange<UInt64> { _ = history.append(self.entry(index, "a")) }
        #expect(history.count == 6_000)
    }

    @Test("events are handled on Raft's thread unless very many clients wait")
    func directEvents() async throws {
        let test = try await ManagerUnderTest(leader: 1)
        test.raft.apply([operation(claim("db"))])
        let caller = CancellationToken()
        func wait() { test.manager.whenFree(key("db"), or: .free, timeout: nil, cancellation: caller) { _ in } }
        for _ in 0..<16_384 { wait() }
        #expect(test.raft.offerDirectly(self.entry(2, "a")))
        wait()
        #expect(!test.raft.offerDirectly(self.entry(3, "b")))
        try await test.advanceClock(by: LeaseManagerWorker.checkInterval)
        #expect(!test.raft.offerDirectly(self.entry(3, "b")))
        caller.cancel()
        try await test.advanceClock(by: LeaseManagerWorker.checkInterval)
        #expect(test.raft.offerDirectly(self.entry(3, "b")))
        try await test.stop()
    }

    @Test("guarantee 6: a busy model causes no gap in a quiet one")
    func busyModel() {
        var history = self.history(limit: 10, self.entry(1, "quiet"))
        let other = LeaseEvent.claimed(
            LeaseKey(namespace: "lease", model: "busy", name: "a"),
            holder: "a",
            token: FencingToken(2)
        )
        _ = history.append(LeaseEvents(index: 2, events: Array(repeating: other, count: 100), gap: false))
        var query = self.after(WatchCursor(index: 1, offset: 0))
        #expect(history.answer(query)?.gap == false && history.answer(query)?.changes.count == 1)
        query.model = "busy"
        #expect(history.answer(query)?.gap == true && history.count == 10)
    }

    @Test("a change wakes exactly the watches that it concerns")
    func waking() {
        var random = SeededGenerator(seed: 1)
        func text() -> String { (0..<random.next() % 6).map { _ in random.next() % 2 == 0 ? "a" : "b" }.joined() }
        let (watchers, waiting) = (LeaseWatchers(), Locked<[UInt64: WatchQuery]>([:]))
        watchers.receive(self.entry(0))
        for step in 1...2_000 as ClosedRange<UInt64> {
            let query = WatchQuery(
                namespace: [nil, "lease", "other"][Int(step % 3)],
                model: "model",
                prefix: text(),
                limit: 1
            )
            waiting.withLock { $0[step] = query }
            _ = watchers.add(query) { _ in waiting.withLock { $0[step] = nil } }
            watchers.end(step - random.next() % min(step, 30))
            let name = text()
            let expected = waiting.withLock { $0 }.filter { $1.namespace == "other" || !name.hasPrefix($1.prefix) }
            watchers.receive(self.entry(step, name))
            #expect(waiting.withLock { $0 } == expected)
        }
    }
}
