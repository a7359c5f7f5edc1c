import FoundationEssentials
import Glibc
import HoldfastConsensus
import HoldfastController
import HoldfastTestSupport
import HoldfastUtilities
import Testing

@Suite struct LogStoreDamageTests {
    @Test("a changed byte is detected or has no effect", arguments: [firstSeed])
    func damagedBytes(seed: UInt64) throws {
        let log = try TemporaryLog()
        let store = try log.created()
        try store.saveTermAndVote(9, ServerID(3))
        try store.write([.append(at: 2, entries: (2...40).map { command(String(repeating: "\($0) ", count: 50)) })])
        try store.write([.compact(snapshot(at: 20, data: String(repeating: "s", count: 9000)), keepingFrom: 10)])
        let expected = try store.load()
        try store.close()
        let file = try log.bytes()
        var random = SeededGenerator(seed: seed)
        var found = 0
        for _ in 0..<1_200 {
            let position = Int.random(in: 0..<file.count, using: &random)
            var damaged = file
            damaged[position] ^= UInt8.random(in: 1...255, using: &random)
            try log.writeCopy(damaged, as: "damaged.db")
            do {
                let store = try log.open(name: "damaged.db")
                defer { try? store.close() }
                #expect(try store.load() == expected, "seed \(seed), byte \(position)")
            } catch {
                #expect(error is LogStoreError, "seed \(seed), byte \(position): \(error)")
                found += 1
            }
        }
        #expect(found > 100)
    }

    @Test("a damaged entry or snapshot is reported")
    func damagedRecords() throws {
        let log = try TemporaryLog()
        let store = try log.created()
        try store.write([.append(at: 2, entries: [command("needle-in-an-entry")])])
        try store.write([.compact(snapshot(at: 2, data: "needle-in-a-snapshot"), keepingFrom: 1)])
        try store.close()
        let file = try log.bytes()
        for (needle, sentence) in [("needle-in-an-entry", "checksum of entry 2"), ("needle-in-a-snapshot", "snapshot")]
        {
            let range = try #require(file.firstRange(of: Array(needle.utf8)))
            var damaged = file
            damaged[range.lowerBound] ^= 1
            try log.writeCopy(damaged, as: "damaged.db")
            let store = try log.open(name: "damaged.db")
            let error = #expect(throws: LogStoreError.self) { _ = try store.load() }
            #expect(error?.code == .corrupt)
            #expect(error?.message.contains(sentence) == true)
            try store.close()
        }
    }

    @Test("logs of other clusters and controllers are rejected and not changed")
    func otherOwner() throws {
        let log = try TemporaryLog()
        try log.create()
        let before = try log.bytes()
        #expect(code { _ = try log.open(cluster: "cluster-b") } == .otherCluster)
        #expect(code { _ = try log.open(server: 2) } == .otherServer)
        #expect(try log.bytes() == before)
    }

    @Test("a log of a newer version is rejected and not changed")
    func newerSchema() throws {
        let log = try TemporaryLog()
        try log.create()
        var file = try log.bytes()
        file.replaceSubrange(60..<64, with: [0, 0, 0, 99])
        try log.write(file, as: "newer.db")
        #expect(code { _ = try log.open(name: "newer.db") } == .otherSchema)
        #expect([UInt8](try Data(contentsOf: URL(filePath: "\(log.directory)/newer.db"))) == file)
    }

    @Test("other files are rejected and not changed", arguments: [0, 1, 99, 5000])
    func notALog(size: Int) throws {
        let log = try TemporaryLog()
        let file = [UInt8](repeating: 0x41, count: size)
        try log.write(file, as: "other.db")
        #expect(code { _ = try log.open(name: "other.db") } == .notALog)
        #expect([UInt8](try Data(contentsOf: URL(filePath: "\(log.directory)/other.db"))) == file)
    }

    @Test("a truncated file is rejected unless the missing part was unused")
    func cutOff() throws {
        let log = try TemporaryLog()
        let store = try log.created()
        try store.write([.append(at: 2, entries: (2...40).map { command(String(repeating: "\($0) ", count: 50)) })])
        let expected = try store.load()
        try store.close()
        let file = try log.bytes()
        var refused = 0
        for length in stride(from: 600, to: file.count, by: 2048) {
            try log.writeCopy(Array(file.prefix(length)), as: "short.db")
            do {
                let store = try log.open(name: "short.db")
                defer { try? store.close() }
                #expect(try store.load() == expected, "\(length) of \(file.count) bytes")
            } catch {
                #expect(error is LogStoreError, "\(length) of \(file.count) bytes: \(error)")
                refused += 1
            }
        }
        #expect(refused > 3)
    }

    @Test("missing directories, missing logs and existing logs cause different errors")
    func paths() throws {
        let log = try TemporaryLog()
        #expect(code { _ = try log.open(name: "no/such/raft.db") } == .missingDirectory)
        #expect(code { _ = try log.open() } == .missingFile)
        try log.create()
        let before = try log.bytes()
        #expect(code { try log.create() } == .alreadyExists)
        #expect(try log.bytes() == before)
    }

    @Test("a log can be created after an interrupted attempt")
    func interruptedCreation() throws {
        let log = try TemporaryLog()
        try log.write([1, 2, 3], as: "raft.db.new")
        #expect(code { _ = try log.open() } == .missingFile)
        try log.create()
        let store = try log.open()
        try store.close()
    }

    @Test("an open log cannot be opened again")
    func inUse() throws {
        let log = try TemporaryLog()
        let store = try log.created()
        #expect(code { _ = try log.open() } == .inUse)
        try store.write([.append(at: 2, entries: [command("a")])])
        try store.close()
    }

    @Test("a log without permissions is rejected")
    func permission() async {
        // Run this test in a child process, which switches to the user `nobody` if it runs as root. Root could open the
        // file despite its permissions.
        await #expect(processExitsWith: .success) {
            try #require(geteuid() != 0 || setuid(65_534) == 0)
            let log = try TemporaryLog()
            try log.create()
            chmod(log.path, 0)
            #expect(code { _ = try log.open() } == .permission)
        }
    }
}
