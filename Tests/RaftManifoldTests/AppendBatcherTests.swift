import Consensus
import Testing
import Utilities

@testable import RaftManifold

extension Message {
    /// Returns a message with the entries at `indexes`, in which all entries before the last one are committed.
    static func entries(_ indexes: ClosedRange<LogIndex>, term: Term = 1, kind: Entry.Kind = .command, bytes: Int = 1)
        -> Message
    {
        .appendEntries(
            AppendEntries(
                term: term,
                previousIndex: indexes.lowerBound - 1,
                previousTerm: 1,
                leaderCommit: indexes.upperBound - 1,
                entries: indexes.map {
                    Entry(term: term, kind: kind, payload: Array(repeating: UInt8($0), count: bytes))
                }
            )
        )
    }
}

@Suite struct AppendBatcherTests {
    private var batcher = AppendBatcher()

    init() { self.batcher.committed(proposedAt: .zero, without: [ServerID(3), ServerID(4)]) }

    /// Returns the messages that are sent immediately.
    private mutating func add(_ message: Message, for peer: UInt64 = 3, now: Uptime = .zero) -> [Message] {
        var sent: [Message] = []
        self.batcher.add(message, for: ServerID(peer), now: now) { message, receiver in
            #expect(receiver == ServerID(peer))
            sent.append(message)
        }
        return sent
    }

    @Test("the majority receives each entry immediately, and each other follower receives them in one message")
    mutating func combining() {
        for index in 1...3 as ClosedRange<LogIndex> {
            let message = Message.entries(index...index, bytes: AppendBatcher.largestEntry)
            let sent = [2, 3, 4].map { self.add(message, for: $0) }
            #expect(sent == [[message], [], []])
        }
        var sent: [UInt64: [Message]] = [:]
        self.batcher.flush { sent[$1.rawValue, default: []].append($0) }
        let combined = Message.entries(1...3, bytes: AppendBatcher.largestEntry)
        #expect(sent == [3: [combined], 4: [combined]])
        #expect(self.batcher.isEmpty)
    }

    @Test(
        "a message that cannot be combined is sent immediately, after the delayed entries",
        arguments: [
            .entries(1...1), .entries(3...3), .entries(2...3), .entries(2...2, term: 2),
            .entries(2...2, kind: .configuration),
            .entries(2...2, bytes: AppendBatcher.largestEntry + 1),
            .appendEntries(AppendEntries(term: 1, previousIndex: 1, previousTerm: 1, leaderCommit: 1)),
            .requestVoteResult(RequestVoteResult(term: 2, voteGranted: true)),
        ] as [Message]
    )
    mutating func order(message: Message) {
        let sent = [self.add(.entries(1...1)), self.add(message)]
        #expect(sent == [[], [.entries(1...1), message]])
        #expect(self.batcher.isEmpty)
    }

    @Test("entries are delayed only while they are frequent")
    mutating func rareEntries() {
        let limit = AppendBatcher.longestInterval
        let sent = [self.add(.entries(1...1), now: limit), self.add(.entries(2...2), now: limit + .nanoseconds(1))]
        #expect(sent == [[], [.entries(1...1), .entries(2...2)]])
    }

    @Test("a full message is sent immediately")
    mutating func fullMessage() {
        let indexes = 1...LogIndex(AppendBatcher.mostEntries)
        let sent = indexes.flatMap { self.add(.entries($0...$0)) }
        #expect(sent == [.entries(indexes)])
    }

    @Test("a suspended batcher delays nothing")
    mutating func suspending() {
        self.batcher.suspend()
        let sent = self.add(.entries(1...1))
        #expect(sent == [.entries(1...1)])
    }
}
