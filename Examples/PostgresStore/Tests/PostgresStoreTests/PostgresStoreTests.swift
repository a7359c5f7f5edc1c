import Foundation
import HoldfastClient
import PostgresStore
import Testing

/// Each test starts a server of its own, which listens only on a Unix socket.
@Suite(.timeLimit(.minutes(3))) final class PostgresStoreTests: Sendable {
    private let folder = NSTemporaryDirectory() + UUID().uuidString
    private let store: PostgresLeaseStore

    init() throws {
        try FileManager.default.createDirectory(atPath: self.folder, withIntermediateDirectories: true)
        self.store = PostgresLeaseStore("host=\(self.folder) user=postgres")
        try self.control("init -o '--username=postgres --no-sync'")
        try self.control("start -l log -o \"-k $PWD -h ''\"")
        try self.store.firstRow(PostgresLeaseStore.schema)
    }

    deinit {
        try? self.control("stop -m immediate")
        try? FileManager.default.removeItem(atPath: self.folder)
    }

    /// Runs `pg_ctl`, which refuses to run as root.
    private func control(_ arguments: String) throws {
        let script = """
            cd '\(self.folder)' || exit
            [ "$(id -u)" != 0 ] || { chown nobody . && set -- setpriv --reuid nobody; }
            "$@" "$(ls /usr/lib/postgresql/*/bin/pg_ctl | tail -n 1)" -D data \(arguments) >/dev/null
            """
        // Foundation's `Process` would wait for the server too, which inherits one of its descriptors.
        try #require(system(script) == 0)
    }

    @Test("a write needs the current version, which survives a crash and never repeats")
    func versions() throws {
        var record = LeaseRecord(
            holder: "it's",
            instance: "1",
            token: .max,
            duration: .seconds(2),
            value: nil,
            version: nil
        )
        #expect(try self.store.read("job") == nil)
        let first = try #require(try self.store.write(record, to: "job"))
        #expect(try self.store.write(record, to: "job") == nil)
        try self.control("restart -m immediate -l log")
        #expect(throws: PostgresLeaseStore.Failure.self) { try self.store.read("job") }
        record.version = first
        #expect(try self.store.read("job") == record)
        #expect(try self.store.write(record, to: "job") != nil)
        #expect(try self.store.write(record, to: "job") == nil)
        try self.store.firstRow("DELETE FROM leases")
        #expect(try self.store.write(record, to: "job") == nil)
        record.version = nil
        #expect(try ![first, nil].contains(self.store.write(record, to: "job")))
    }

    @Test("two contenders lead one after the other, with growing tokens")
    func election() async throws {
        let (events, log) = AsyncStream.makeStream(of: UInt64.self)
        try await withThrowingDiscardingTaskGroup { group in
            for name in ["a", "b"] {
                group.addTask {
                    try await Election("job", store: self.store, as: Contender(holder: name, for: .seconds(5))).run {
                        lease in
                        log.yield(lease.token)
                        let holder = try self.store.read("job")?.holder
                        #expect(holder == name)
                    }
                }
            }
        }
        log.finish()
        let tokens = await events.reduce(into: []) { $0.append($1) }
        #expect(tokens.count == 2 && tokens[0] < tokens[1])
    }
}
