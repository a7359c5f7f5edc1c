import HoldfastConsensus
import HoldfastSimulator
import Testing

@Suite struct SimulatedDiskTests {
    private let configuration = ClusterConfiguration(
        servers: (1...3).map { Server(id: ServerID($0), address: "10.0.0.\($0):17070") }
    )

    private func entries(_ count: Int, term: Term = 1) -> [Entry] {
        (0..<count).map { Entry(term: term, kind: .command, payload: [UInt8($0)]) }
    }

    private func snapshot(_ index: LogIndex) -> Snapshot {
        Snapshot(index: index, term: 1, configuration: self.configuration, configurationIndex: 1, data: [])
    }

    private func expect(
        _ ticket: WriteTicket?,
        _ expected: WriteTicket?,
        sourceLocation: SourceLocation = #_sourceLocation
    ) {
        #expect(ticket == expected, sourceLocation: sourceLocation)
    }

    @Test("a queued write is durable after a sync")
    func queued() throws {
        var disk = SimulatedDisk(.bootstrap(self.configuration))
        disk.queue(.append(at: 2, entries: self.entries(3)), WriteTicket(1))
        disk.queue(.append(at: 5, entries: self.entries(1)), WriteTicket(2))
        #expect(disk.durable.lastIndex == 1)
        try self.expect(disk.sync(1), WriteTicket(1))
        #expect(disk.durable.lastIndex == 4)
        try self.expect(disk.sync(5), WriteTicket(2))
        try self.expect(disk.sync(1), nil)
        #expect(disk.durable.lastIndex == 5)
    }

    @Test("a crash keeps the oldest writes and a part of the next one")
    func crash() throws {
        var disk = SimulatedDisk(.bootstrap(self.configuration))
        disk.queue(.append(at: 2, entries: self.entries(3)), WriteTicket(1))
        disk.queue(.append(at: 3, entries: self.entries(4)), WriteTicket(2))
        disk.queue(.append(at: 7, entries: self.entries(2)), WriteTicket(3))
        try disk.crash(keeping: 1, tornEntries: 1)
        // The crash kept the first write and a part of the second. This part removed the entries from index 3 on, and
        // appended the first of the four new entries.
        #expect(disk.durable.lastIndex == 3)
        #expect(disk.pendingCount == 0)
        disk.queue(.install(self.snapshot(50)), WriteTicket(4))
        try disk.crash(keeping: 0, tornEntries: 3)
        #expect(disk.durable.snapshot == nil)
    }

    @Test("a snapshot removes the entries that it contains, and an installed one removes all entries")
    func snapshots() throws {
        var disk = SimulatedDisk(.bootstrap(self.configuration))
        disk.queue(.append(at: 2, entries: self.entries(9)), WriteTicket(1))
        disk.queue(.compact(self.snapshot(8), keepingFrom: 6), WriteTicket(2))
        _ = try disk.sync(2)
        #expect(disk.durable.firstIndex == 6)
        #expect(disk.durable.lastIndex == 10)
        disk.queue(.install(self.snapshot(20)), WriteTicket(3))
        _ = try disk.sync(1)
        #expect(disk.durable.firstIndex == 21)
        #expect(disk.durable.entries.isEmpty)
    }

    @Test("a write that would leave a gap throws")
    func gap() {
        var disk = SimulatedDisk(.bootstrap(self.configuration))
        disk.queue(.append(at: 3, entries: self.entries(1)), WriteTicket(1))
        #expect(throws: Violation.self) {
            var disk = disk
            _ = try disk.sync(1)
        }
    }
}
