import Testing

@testable import HoldfastConsensus

@Suite struct NodeLogTests {
    @Test("releasing memory empties only the oldest applied commands, and their sizes stay known")
    func releaseMemory() {
        var log = NodeLog(.empty)
        let kinds: [Entry.Kind] = [.command, .configuration, .command, .command, .command]
        log.append(at: 1, kinds.map { Entry(term: 1, kind: $0, payload: [1, 2, 3]) })
        func sizes() -> [Int?] { (log.firstIndex...log.lastIndex).map { log.entry(at: $0)?.payload.count } }
        log.releaseMemory(upTo: 5, keeping: 12)
        #expect(sizes() == [0, 3, 3, 3, 3])
        log.releaseMemory(upTo: 3, keeping: 0)
        #expect(sizes() == [0, 3, 0, 3, 3] && log.payloadBytes == 9)

        var snapshot = Snapshot.empty
        (snapshot.index, snapshot.data) = (3, [7, 7])
        log.compact(snapshot, keepingFrom: 3)
        log.append(at: 5, [Entry(term: 2, kind: .command, payload: [1])])
        log.releaseMemory(upTo: 3, keeping: 0)
        #expect(sizes() == [0, 3, 1] && log.payloadBytes == 4)
        #expect((3...5).map(log.size) == [3, 3, 1])
        #expect(log.snapshot?.data == [] && log.snapshotBytes == 2)
    }
}
