import FoundationEssentials
import HoldfastConsensus
import HoldfastUtilities
import Testing

@testable import HoldfastController

@Suite struct LostDataTests {
    /// The files of an open log as they would be after the process was killed, and the state that the log had
    /// acknowledged. The files are keyed by the suffixes of their names.
    private struct Image {
        var files: [String: [UInt8]] = [:]
        let state: DurableState

        init(_ log: TemporaryLog, _ store: SQLiteLogStore) throws {
            for suffix in ["", "-wal", ".count"] { self.files[suffix] = try log.bytes(suffix) }
            self.state = try store.load()
        }

        func restored() throws -> TemporaryLog {
            let log = try TemporaryLog()
            for (suffix, bytes) in self.files { try log.write(bytes, as: "raft.db" + suffix) }
            return log
        }

        func load() throws -> DurableState {
            let log = try self.restored()
            return try withExtendedLifetime(log) { try log.open().load() }
        }
    }

    /// A copy of the log's files after each of several writes. These writes are still in SQLite's write-ahead log,
    /// whereas earlier writes are in the database file.
    private var images: [Image] = []
    private var last: Image { self.images[self.images.count - 1] }

    init() throws {
        let log = try TemporaryLog()
        var store = try log.created()
        try store.write([.append(at: 2, entries: (2...40).map { command(String(repeating: "\($0) ", count: 200)) })])
        try store.close()
        store = try log.open()
        for index in 41...52 as ClosedRange<LogIndex> {
            try store.write([.append(at: index, entries: [command("entry \(index)")])])
            self.images.append(try Image(log, store))
            guard index % 4 == 0 else { continue }
            try store.write([.compact(snapshot(at: index - 30), keepingFrom: index - 35)])
            self.images.append(try Image(log, store))
            try store.saveTermAndVote(index, ServerID(2))
            self.images.append(try Image(log, store))
        }
        try store.close()
    }

    @Test("guarantee 1: none of 1,000 random damages loses acknowledged data without an error")
    func randomDamage() throws {
        var (random, refusals) = (SeededGenerator(seed: 1), 0)
        for round in 0..<1_000 {
            var image = self.images[round % self.images.count]
            let suffix = try #require(["", "-wal", ".count"].randomElement(using: &random))
            let size = image.files[suffix]?.count ?? 0
            let position = Int.random(in: 0..<size, using: &random)
            let sector = position / 512 * 512..<min(position / 512 * 512 + 512, size)
            switch Int.random(in: 0..<10, using: &random) {
            case 0: image.files[suffix] = nil
            case 1, 2: image.files[suffix]?.removeLast(size - position)
            case 3, 4, 5: image.files[suffix]?.replaceSubrange(sector, with: sector.map { _ in 0 })
            default: image.files[suffix]?[position] ^= 1 << (round % 8)
            }
            do {
                let isComplete = try image.load() == image.state
                #expect(isComplete, "round \(round)")
            } catch let error as LogStoreError {
                #expect(
                    !error.code.isRetryable && error.message.contains("raft.db" + suffix),
                    "round \(round): \(error)"
                )
                refusals += 1
            }
        }
        #expect((300..<900).contains(refusals))
    }

    @Test("none of 200 power cuts that drop or tear unsynced writes causes an error")
    func powerCuts() throws {
        var random = SeededGenerator(seed: 2)
        for round in 0..<200 {
            let number = round % (self.images.count - 1)
            var (image, next) = (self.images[number], self.images[number + 1])
            let synced = try #require(image.files["-wal"]).count
            var unsynced = Array(try #require(next.files["-wal"]).dropFirst(synced))
            if round % 2 == 0 { unsynced[Int.random(in: unsynced.indices, using: &random)] ^= 255 }
            image.files["-wal"]? += unsynced.prefix(Int.random(in: 0..<2 * unsynced.count, using: &random))
            // Simulate what a power cut can do to the `.count` file, which counts the log's transactions. The file can
            // be out of date, and the slot of the file that was being written can be damaged.
            image.files[".count"] = self.images[Int.random(in: 0...number, using: &random)].files[".count"]
            image.files[".count"]?[round % 3 * 4_096 + 7] ^= 255
            let isComplete = [image.state, next.state].contains(try image.load())
            #expect(isComplete, "round \(round)")
        }
    }

    @Test("a log that has lost data is not changed, and is rejected again")
    func evidence() throws {
        var image = self.last
        image.files["-wal"]?[50_000] ^= 1
        let log = try image.restored()
        for _ in 1...2 { #expect(code { _ = try log.open() } == .corrupt) }
        let isUnchanged = try image.files.allSatisfy { try log.bytes($0.key) == $0.value }
        #expect(isUnchanged)
    }

    @Test("a new count never overwrites the last two that were synced")
    func slots() throws {
        let log = try TemporaryLog()
        try CommitCountFile.create(of: log.path)
        for counts: [UInt64] in [[1, 2], [3, 4]] {
            let file = try CommitCountFile(of: log.path)
            for count in counts {
                try file.record(count, isUrgent: false)
                file.flush()
            }
        }
        #expect(try [7, 4_103, 8_199].map { try log.bytes(".count")[$0] } == [3, 4, 2])
    }

    @Test("a log that lacks its last entry is rejected")
    func missingEntry() throws {
        let log = try self.last.restored()
        let connection = try SQLiteConnection(path: log.path)
        try connection.execute("DELETE FROM entry WHERE position = 52")
        try connection.close()
        #expect(code { _ = try log.open() } == .corrupt)
    }

    @Test("a log cannot be used with another model")
    func model() throws {
        let log = try TemporaryLog()
        let store = try log.created()
        #expect(["a", "b", "a"].map { model in code { try store.beginUse(model: model) } } == [nil, .corrupt, nil])
        try store.close()
    }
}
