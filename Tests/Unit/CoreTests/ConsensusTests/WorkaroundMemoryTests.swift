import Glibc
import HoldfastCRaft
import HoldfastConsensus
import Testing

/// Checks that `RaftCore` and the C library libraft free their memory. Other tests run at the same time, so each test
/// counts only the memory blocks that libraft allocates on the test's own thread.
@Suite struct WorkaroundMemoryTests {
    /// The number of memory blocks that libraft allocates during `body` and does not free.
    private func blocksHeld(after body: () throws -> Void) rethrows -> Int {
        let counter = BlockCounter()
        return try counter.count(body)
    }

    private func installTwice(_ workarounds: LibraftWorkarounds) throws -> Int {
        try self.blocksHeld {
            let node = try CoreTestNode(workarounds: workarounds)
            let snapshot = Snapshot(
                index: 9,
                term: 2,
                configuration: node.configuration,
                configurationIndex: 1,
                data: [1, 2, 3]
            )
            for _ in 0..<4 {
                try node.receive(.installSnapshot(.init(term: 2, snapshot: snapshot)), from: 2)
            }
            // The node has received the same snapshot four times. It is still installing the first one, so it has
            // ignored the other three. It also ignores the next one, which comes from the leader of a newer term.
            try node.receive(.installSnapshot(.init(term: 3, snapshot: snapshot)), from: 3)
            // Send a snapshot from the leader of an older term. Although the node is still installing a snapshot, it
            // does not ignore this message, but replies to it.
            try node.receive(.installSnapshot(.init(term: 2, snapshot: snapshot)), from: 2)
            try node.persist()
        }
    }

    @Test("double install: a snapshot that arrives during an install is freed")
    func doubleInstall() throws {
        #expect(try self.installTwice(.all) == 0)
        // Without the workaround, each of the four ignored snapshots leaks five blocks: the data, the array of servers
        // and three addresses.
        #expect(try self.installTwice(.all.subtracting(.doubleInstall)) == 4 * 5)
    }

    @Test("a cluster frees all its memory")
    func life() throws {
        let held = try self.blocksHeld {
            let cluster = try CoreTestCluster { $0.preVote = true }
            let leader = try cluster.elect()
            cluster.isolated = [ServerID(3)]
            for number in 0..<20 {
                try leader.step(.submit([.command("\(number)"), .command("b")]), now: cluster.now)
                try cluster.settle()
            }
            try leader.compact(upTo: 15)
            cluster.isolated = []
            try cluster.run(for: 2000)
            _ = try CoreTestNode(start: leader.durable)
            _ = try CoreTestNode(start: cluster.nodes[2].durable)
            try leader.step(.transfer(to: nil), now: cluster.now)
            try cluster.settle()
            try cluster.run(for: 2000)
            #expect(throws: RaftCoreError.self) { try cluster.nodes[0].step(.submit([.command("x")])) }
        }
        #expect(held == 0)
    }

    @Test("rejected and ignored messages are freed")
    func refusals() throws {
        let held = try self.blocksHeld {
            let node = try CoreTestNode()
            func append(_ term: Term, after index: LogIndex, _ previous: Term) -> Message {
                .appendEntries(
                    .init(
                        term: term,
                        previousIndex: index,
                        previousTerm: previous,
                        leaderCommit: 2,
                        entries: [.command("\(term)", term: term), .command("b", term: term)]
                    )
                )
            }
            try node.receive(append(2, after: 1, 1), from: 2)
            try node.receive(append(2, after: 1, 1), from: 2)
            try node.persist()
            try node.receive(append(2, after: 8, 2), from: 2)
            try node.receive(append(1, after: 1, 1), from: 3)
            for term in Term(1)...2 {
                let snapshot = Snapshot(
                    index: 2,
                    term: term,
                    configuration: node.configuration,
                    configurationIndex: 1,
                    data: [1]
                )
                try node.receive(.installSnapshot(.init(term: term, snapshot: snapshot)), from: 2)
            }
            #expect(throws: RaftCoreError.self) { try node.step(.submit([.command("x")])) }
            #expect(throws: RaftCoreError.self) { try node.receive(append(3, after: 1, 1), from: 3) }
        }
        #expect(held == 0)
    }
}

/// Counts the memory blocks that libraft allocates on the thread that calls `count`.
private final class BlockCounter {
    /// The `pthread` key under which each thread stores its active `BlockCounter`.
    ///
    /// When the key is created, libraft's functions for allocating and freeing memory are also replaced, for the whole
    /// process. This is safe while other tests use libraft, because the new functions still call `malloc` and `free`.
    private static let key: pthread_key_t = {
        var key = pthread_key_t()
        pthread_key_create(&key, nil)
        let heap = UnsafeMutablePointer<raft_heap>.allocate(capacity: 1)
        heap.initialize(to: raft_heap())
        heap.pointee.malloc = { BlockCounter.allocated(Glibc.malloc($1)) }
        heap.pointee.calloc = { BlockCounter.allocated(Glibc.calloc($1, $2)) }
        heap.pointee.realloc = { _, block, size in
            BlockCounter.freed(block)
            return BlockCounter.allocated(Glibc.realloc(block, size))
        }
        heap.pointee.free = { _, block in
            BlockCounter.freed(block)
            Glibc.free(block)
        }
        heap.pointee.aligned_alloc = { BlockCounter.allocated(Glibc.aligned_alloc($1, $2)) }
        heap.pointee.aligned_free = { _, _, block in
            BlockCounter.freed(block)
            Glibc.free(block)
        }
        raft_heap_set(heap)
        return key
    }()

    private var blocks: Set<UnsafeMutableRawPointer> = []

    /// Returns the number of blocks that libraft allocates during `body` and does not free. Then frees these blocks,
    /// because some tests leak memory on purpose.
    func count(_ body: () throws -> Void) rethrows -> Int {
        pthread_setspecific(Self.key, Unmanaged.passUnretained(self).toOpaque())
        defer {
            pthread_setspecific(Self.key, nil)
            for block in self.blocks { Glibc.free(block) }
        }
        try body()
        return self.blocks.count
    }

    private static var current: BlockCounter? {
        pthread_getspecific(self.key).map { Unmanaged<BlockCounter>.fromOpaque($0).takeUnretainedValue() }
    }

    private static func allocated(_ block: UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? {
        if let block { self.current?.blocks.insert(block) }
        return block
    }

    private static func freed(_ block: UnsafeMutableRawPointer?) {
        if let block { self.current?.blocks.remove(block) }
    }
}
