import HoldfastConsensus
import Testing

@testable import HoldfastController

@Suite struct LogStoreRulesTests {
    @Test("a new log contains term 1, no vote, and the configuration as entry 1")
    func bootstrap() throws {
        let log = try TemporaryLog()
        let store = try log.created()
        #expect(try store.load() == DurableState.bootstrap(TemporaryLog.configuration))
        try store.close()
    }

    @Test("the term and the vote are the same after reopening the log")
    func termAndVote() throws {
        let log = try TemporaryLog()
        var store = try log.created()
        try store.saveTermAndVote(7, ServerID(.max))
        try store.close()
        store = try log.open()
        #expect(try store.load().term == 7)
        #expect(try store.load().votedFor == ServerID(.max))
        try store.saveTermAndVote(8, nil)
        #expect(try store.load().votedFor == nil)
        try store.close()
    }

    @Test("entries of every kind are the same after reopening the log")
    func entries() throws {
        let log = try TemporaryLog()
        var store = try log.created()
        let entries = [
            command(""), Entry(term: 2, kind: .barrier, payload: []),
            Entry(term: 3, kind: .command, payload: (0..<70_000).map { UInt8(truncatingIfNeeded: $0) }),
        ]
        try store.write([.append(at: 2, entries: entries)])
        try store.close()
        store = try log.open()
        #expect(try store.load().entries == DurableState.bootstrap(TemporaryLog.configuration).entries + entries)
        try store.close()
    }

    @Test("an entry of 16 MB can be stored")
    func largeEntry() throws {
        let log = try TemporaryLog()
        let store = try log.created()
        let large = Entry(term: 1, kind: .command, payload: [UInt8](repeating: 0xa5, count: 16 << 20))
        try store.write([.append(at: 2, entries: [large])])
        #expect(try store.load().entries.last == large)
        try store.close()
    }

    @Test("an append before the end removes the later entries")
    func truncation() throws {
        let log = try TemporaryLog()
        let store = try log.created()
        try store.write([.append(at: 2, entries: [command("a"), command("b"), command("c")])])
        try store.write([.append(at: 3, entries: [command("d", term: 2)])])
        #expect(try store.load().entries.dropFirst() == [command("a"), command("d", term: 2)])
        try store.close()
    }

    @Test("if one write would leave a gap, its whole batch is rejected")
    func gap() throws {
        let log = try TemporaryLog()
        let store = try log.created()
        let before = try store.load()
        let writes: [LogWrite] = [
            .append(at: 2, entries: [command("a")]), .append(at: 4, entries: [command("c")]),
        ]
        #expect(code { try store.write(writes) } == .invalidWrite)
        #expect(try store.load() == before)
        try store.close()
    }

    @Test("a compaction replaces the snapshot and keeps the trailing entries")
    func compaction() throws {
        let log = try TemporaryLog()
        var store = try log.created()
        try store.write([.append(at: 2, entries: (2...9).map { command("\($0)") })])
        try store.write([.compact(snapshot(at: 5), keepingFrom: 3)])
        try store.write([.compact(snapshot(at: 8, data: "newer"), keepingFrom: 6)])
        try store.close()
        store = try log.open()
        let state = try store.load()
        #expect(state.snapshot == snapshot(at: 8, data: "newer"))
        #expect(state.firstIndex == 6)
        #expect(state.entries == (6...9).map { command("\($0)") })
        try store.close()
    }

    @Test("snapshots are replaced atomically", arguments: [0, 5_000_000])
    func replacedSnapshot(size: Int) throws {
        let log = try TemporaryLog()
        try log.create()
        var store = try log.open()
        let stored = snapshot(at: 5, data: String(repeating: "x", count: size))
        try store.write([.install(stored)])
        #expect(
            code { try store.write([.install(snapshot(at: 8)), .append(at: 99, entries: [command("a")])]) }
                == .invalidWrite
        )
        try store.close()
        store = try log.open()
        #expect(try store.loadSnapshot() == stored)
        try store.close()
    }

    @Test("a compaction of the whole log does not change its next index")
    func wholeCompaction() throws {
        let log = try TemporaryLog()
        let store = try log.created()
        try store.write([.append(at: 2, entries: [command("a")]), .compact(snapshot(at: 2), keepingFrom: 3)])
        #expect(try store.load().firstIndex == 3)
        #expect(try store.load().entries.isEmpty)
        try store.write([.append(at: 3, entries: [command("b")])])
        #expect(try store.load().entries == [command("b")])
        #expect(code { try store.write([.append(at: 2, entries: [command("x")])]) } == .invalidWrite)
        try store.close()
    }

    @Test("an installed snapshot removes all entries, and the next entry follows it")
    func install() throws {
        let log = try TemporaryLog()
        let store = try log.created()
        try store.write([.append(at: 2, entries: [command("a"), command("b")])])
        try store.write([.install(snapshot(at: 100, term: 4)), .append(at: 101, entries: [command("c", term: 4)])])
        let state = try store.load()
        #expect(state.snapshot == snapshot(at: 100, term: 4))
        #expect(state.firstIndex == 101)
        #expect(state.entries == [command("c", term: 4)])
        #expect(code { try store.write([.install(snapshot(at: 99))]) } == .invalidWrite)
        try store.close()
    }

    @Test("a compaction cannot remove entries that are not part of its snapshot")
    func compactionBeyondSnapshot() throws {
        let log = try TemporaryLog()
        let store = try log.created()
        try store.write([.append(at: 2, entries: [command("a"), command("b")])])
        #expect(code { try store.write([.compact(snapshot(at: 2), keepingFrom: 4)]) } == .invalidWrite)
        try store.close()
    }

    @Test("a closed store throws, but can be closed again")
    func closed() throws {
        let log = try TemporaryLog()
        let store = try log.created()
        try store.close()
        try store.close()
        #expect(code { _ = try store.load() } == .closed)
        #expect(code { try store.saveTermAndVote(2, nil) } == .closed)
    }

    @Test("single appends are checked again after a snapshot was installed")
    func appendAfterInstall() throws {
        let log = try TemporaryLog()
        let store = try log.created()
        try store.write([.append(at: 2, entries: [command("a")])])
        try store.write([.append(at: 3, entries: [command("")])])
        #expect(try store.load().entries.suffix(2) == [command("a"), command("")])
        try store.write([.install(snapshot(at: 9))])
        #expect(code { try store.write([.append(at: 4, entries: [command("c")])]) } == .invalidWrite)
        #expect(try store.loadSnapshot() == snapshot(at: 9))
        try store.close()
    }
}
