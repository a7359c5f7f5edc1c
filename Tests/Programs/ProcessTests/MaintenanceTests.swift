import Foundation
import HoldfastClient
import HoldfastController
import HoldfastMetricsClient
import HoldfastRPC
import HoldfastTestSupport
import HoldfastUtilities
import HoldfastWire
import NIOCore
import Testing

@testable import Harness

extension TestCluster {
    fileprivate func holdfastd(_ arguments: String...) async throws -> Int32 {
        try await run(program("holdfastd"), arguments).status
    }

    /// Starts a controller that has no data yet, in a folder named after `id`. It gets the cluster's secret from the
    /// running controller `member`.
    func startEmpty(
        _ id: UInt64,
        at entry: ClusterController,
        secretOf member: UInt64,
        settings: [String: Any] = [:]
    ) async throws {
        let folder = URL(filePath: "\(self.directory)/\(id)")
        let secret = try await run(
            program("holdfastd"),
            ["secret", "show", "--config", "\(self.directory)/\(member)/holdfastd.json"]
        )
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        try Data(secret.output.utf8).write(to: folder.appending(path: "secret.json"))
        try Data(entry.configuration().utf8).write(to: folder.appending(path: "holdfastd.json"))
        let others = self.controllers.filter { $0.address != entry.address }
        let list = (others + [entry]).map { "\($0.address),\($0.peerAddress ?? "")" }
        try self.configure(id, ["controllers": list, "address": entry.address, "cluster-secret": "secret.json"])
        try self.configure(id, settings)
        try self.useLongTimeouts(id)
        try self.start(id)
    }

    /// Adds a new controller to the cluster, by default at a new address. Expects that the cluster assigns it `id`.
    fileprivate func add(_ id: UInt64, inPlaceOf old: UInt64? = nil) async throws {
        var entry =
            try self.controllers.first { $0.id == old }
            ?? ClusterController(id: id, addresses: Self.newAddresses()[...])
        entry.id = id
        self.controllers.removeAll { $0.id == old }
        try await self.startEmpty(id, at: entry, secretOf: #require(self.controllers.last).id)
        self.controllers.append(entry)
        try await self.waitForLog(of: id, "joined the cluster")
    }

    static func newAddresses() throws -> String {
        try (0..<2).map { _ in "127.0.0.1:\(try reservePort())" }.joined(separator: ",")
    }

    func waitForLog(of id: UInt64, _ text: String) async throws {
        try await eventually("controller \(id) logs '\(text)'") { self.log(id).contains(text) }
    }

    /// Removes a running controller, which must then stop by itself.
    fileprivate func remove(_ id: UInt64) async throws {
        try await self.succeed("cluster", "remove", #require(self.controllers.first { $0.id == id }).address)
        #expect(try await self.waitForEnd(id) == EX_CONFIG && self.log(id).contains("not a member"))
        #expect(!self.log(id).contains("agent-failed"))
    }

    func waitForVoters(_ ids: [Int64]) async throws {
        do {
            try await eventually("the voters are \(ids)") {
                let status = try JSONValue.parse(Array(await self.holdfast("status", "--format", "json").output.utf8))
                let members = status["controllers"]?.array ?? []
                return members.map { $0["id"]?.int } == ids
                    && members.allSatisfy { $0["role"] == "leader" || $0["role"] == "follower" }
            }
        } catch {
            for id in ids { print("the log of controller \(id) ends with:", self.log(UInt64(id)).suffix(3_000)) }
            throw error
        }
    }

    /// Runs `body` while a client holds 4,000 leases and keeps claiming others. No lease may be lost.
    fileprivate func whileHolding(_ body: () async throws -> Void) async throws {
        try await self.leader()
        let client = try LeaseClient(.load(path: self.clientFile))
        // Most leases are in a session, because debug builds are too slow to extend each lease separately.
        let singles = 100
        let (granted, continuation) = AsyncStream.makeStream(of: [HeldLease].self)
        let session = Task {
            defer { continuation.finish() }
            try await client.withSession { session in
                continuation.yield(
                    try await session.claim((singles..<4_000).map { Lease("in-session-\($0)") }, timeout: .seconds(60))
                )
                try await Task.sleep(for: .seconds(3_600))
            }
        }
        defer { session.cancel() }
        guard var held = await granted.first(where: { _ in true }) else {
            print("the log of controller 1 ends with:", self.log(1).suffix(3_000))
            return try await session.value
        }
        for number in 0..<singles { held.append(try await client.hold(Lease("single-\(number)"))) }
        let claims = Task {
            var (last, longest) = (ContinuousClock.now, Duration.zero)
            while !Task.isCancelled {
                let result = try? await client.claim(Lease(UUID().uuidString), holder: "probe", for: .seconds(2))
                if result?.outcome == .applied { longest = max(longest, .now - exchange(&last, with: .now)) }
            }
            return longest
        }
        defer { claims.cancel() }
        try await body()
        // The client must still find the cluster after `body` has changed it, although the client never reads its
        // configuration file again.
        let last = try await client.hold(Lease("last"), waiting: .seconds(120))
        claims.cancel()
        print("longest time without a grant: \(await claims.value)")
        #expect(held.count { $0.isSafe } == 4_000 && last.isSafe)
        await client.close()
    }

    private func copy(_ source: String, to target: String) throws {
        try? FileManager.default.removeItem(atPath: target)
        try FileManager.default.copyItem(atPath: source, toPath: target)
    }

    fileprivate func saveDisk(of id: UInt64) throws {
        unlink("\(self.dataDirectory(id))/engine.socket")
        try self.copy(self.dataDirectory(id), to: "\(self.directory)/copy")
    }

    fileprivate func restoreDisk(of id: UInt64) throws {
        try self.copy("\(self.directory)/copy", to: self.dataDirectory(id))
    }

    /// Restores a backup as a cluster with the controller 1, and starts it. The old controllers must be stopped.
    func restore(_ backup: String) async throws {
        for name in ["1", "client.json"] { try FileManager.default.removeItem(atPath: "\(self.directory)/\(name)") }
        let controller = "1=\(self.controllers[0].address),\(self.controllers[0].peerAddress ?? "")"
        for (file, status) in [(self.clientFile, 1), (backup, 0)] as [(String, Int32)] {
            let arguments = ["restore", file, "--directory", self.directory, "--controller", controller]
            #expect(try await run(program("holdfastd"), arguments).status == status)
        }
        try self.start(1)
        try await eventually("it is open") {
            try await self.holdfast("cluster", "open", "--wait=0s", "--yes").status == 0
        }
        try await self.waitForVoters([1])
    }

    fileprivate func claim(_ lease: String, holder: String) async throws -> Int64 {
        let output = try await self.succeed(
            "lease",
            "claim",
            lease,
            "--holder",
            holder,
            "--for",
            "10m",
            "--format",
            "json"
        )
        return try #require(JSONValue.parse(Array(output.utf8))["token"]?.int)
    }
}

@Suite(.slow, .serialized) struct MaintenanceTests {
    @Test(
        "a controller without its disk is replaced, and all controllers move to new addresses, while leases stay held"
    )
    func replaceAndMove() async throws {
        let cluster = try TestCluster()
        try await cluster.whileHolding {
            try await cluster.kill9(2)
            try FileManager.default.removeItem(atPath: cluster.dataDirectory(2))
            try cluster.start(2)
            try await cluster.waitForLog(of: 2, "cluster-secret")
            try await cluster.kill9(2)
            try await cluster.add(4, inPlaceOf: 2)
            var ids: [Int64] = [1, 3, 4]
            for new in 5...7 as ClosedRange<Int64> {
                try await cluster.waitForVoters(ids)
                try await cluster.add(UInt64(new))
                ids.append(new)
                try await cluster.waitForVoters(ids)
                try await cluster.remove(UInt64(ids.removeFirst()))
            }
        }
    }

    @Test(
        "a cluster grows from one controller to three and five and shrinks to three"
    )
    func growAndShrink() async throws {
        let cluster = try TestCluster(size: 1)
        try await cluster.whileHolding {
            for id in [2, 3] as [UInt64] { try await cluster.add(id) }
            try await cluster.waitForVoters([1, 2, 3])
            for id in [4, 5] as [UInt64] { try await cluster.add(id) }
            try await cluster.waitForVoters([1, 2, 3, 4, 5])
            #expect(try await cluster.succeed("cluster", "transfer", "5") == "controller 5 is the leader")
            try await eventually("the leader has metrics for its followers") {
                String(buffer: try await cluster.get("/metrics", of: 5).body).contains(
                    #"holdfast_raft_peer_lag_entries{peer="4"}"#
                )
            }
            try await cluster.remove(5)
            #expect((1...5).contains { cluster.log($0).contains("user-admin from 127.0.0.1 requested to remove") })
            // Remove controller 1 while it is stopped. It then finds out about its removal only when it starts again
            // and tries to connect to the others.
            _ = try await cluster.terminate(1)
            try await cluster.succeed("cluster", "remove", "1")
            try cluster.start(1)
            #expect(try await cluster.waitForEnd(1) == EX_CONFIG)
            #expect(try await cluster.holdfast("cluster", "remove", "2").errors.contains("--force"))
            _ = try await cluster.terminate(2)
            try cluster.start(2)
            try await cluster.waitForVoters([2, 3, 4])
        }
    }

    @Test("an empty copy of a stopped controller is refused, because the address does not lead to it")
    func strayCopy() async throws {
        let cluster = try TestCluster()
        try await cluster.leader()
        _ = try await cluster.terminate(2)
        let elsewhere = ClusterController(id: 4, addresses: try TestCluster.newAddresses()[...])
        let settings = ["listen": elsewhere.address, "peer-listen": elsewhere.peerAddress ?? ""]
        try await cluster.startEmpty(4, at: cluster.controllers[1], secretOf: 1, settings: settings)
        try await cluster.waitForLog(of: 4, "the leader cannot reach it")
        try cluster.configure(2, ["controllers": [elsewhere.address], "address": elsewhere.address])
        try cluster.start(2)
        try await cluster.waitForVoters([1, 2, 3])
        #expect(cluster.log(2).contains("but the cluster knows it as \(cluster.controllers[1].address)"))
    }

    @Test(
        "a moved directory starts only after it was adopted, and the other controllers reject an older copy even then"
    )
    func copies() async throws {
        let cluster = try TestCluster()
        try await cluster.leader()
        _ = try await cluster.terminate(2)
        try cluster.saveDisk(of: 2)
        for isOutdated in [false, true] {
            try cluster.restoreDisk(of: 2)
            try cluster.start(2)
            #expect(try await cluster.waitForEnd(2) == EX_CONFIG && cluster.log(2).contains("holdfastd adopt"))
            #expect(try await cluster.holdfastd("adopt", "--config", "\(cluster.directory)/2/holdfastd.json") == 0)
            try cluster.start(2)
            if !isOutdated { try await cluster.leader() }
            #expect(try await isOutdated ? cluster.waitForEnd(2) == EX_CONFIG : cluster.terminate(2) == 0)
        }
        #expect(cluster.log(2).contains("its disk is an old copy"))
    }

    @Test(
        "a controller does not start after files were overwritten with copies from its last run",
        arguments: [["raft.db"], ["raft.db", "raft.db-wal", "raft.db.origin", "starts.json"]]
    )
    func overwritten(names: [String]) async throws {
        let cluster = try TestCluster(size: 1)
        try await cluster.leader()
        let files = names.map { URL(filePath: "\(cluster.dataDirectory(1))/\($0)") }
        let copies = try files.map { try Data(contentsOf: $0) }
        _ = try await cluster.terminate(1)
        for (file, copy) in zip(files, copies) { try copy.write(to: file) }
        try cluster.start(1)
        #expect(try await cluster.waitForEnd(1) == EX_CONFIG && cluster.log(1).contains("copy"))
    }

    @Test("the leader rejects a controller whose disk was set back to an earlier time of the same run")
    func setBack() async throws {
        let cluster = try TestCluster()
        try await cluster.leader()
        try await cluster.succeed("cluster", "transfer", "1")
        _ = try await cluster.terminate(3)
        _ = try await cluster.claim("before", holder: "a")
        let files = ["raft.db.count", "raft.db", "raft.db-wal"].map {
            URL(filePath: "\(cluster.dataDirectory(2))/\($0)")
        }
        let copies = try files.map { try Data(contentsOf: $0) }
        _ = try await cluster.claim("after", holder: "a")
        try await cluster.kill9(2)
        for (file, copy) in zip(files, copies) { try copy.write(to: file) }
        try cluster.start(2)
        #expect(try await cluster.waitForEnd(2) == EX_CONFIG && cluster.log(2).contains("its disk is an old copy"))
    }

    @Test("a restored cluster has the holders and accounts of the backup, and larger tokens than the old cluster")
    func backup() async throws {
        let cluster = try TestCluster(size: 1)
        try await cluster.leader()
        _ = try await cluster.claim("db", holder: "a")
        try await cluster.succeed("account", "add", "alice", "--role", "user")
        #expect(try await cluster.holdfast("account", "add", "join-1", "--role", "user").errors.contains("reserved"))
        // Claim enough leases that the backup must be transferred in several parts.
        let client = try LeaseClient(.load(path: cluster.clientFile))
        for call in 1...3 {
            let names = (1...400).map { Lease("\(call)-\($0)" + String(repeating: "x", count: 500)) }
            _ = try await client.claim(
                names.map { ClaimRequest($0, holder: "a", for: .seconds(600)) },
                timeout: .seconds(60)
            )
        }
        await client.close()
        let file = "\(cluster.directory)/backup"
        for _ in 1...2 { try await cluster.succeed("backup", file) }
        #expect(try await cluster.holdfast("backup", cluster.clientFile).errors.contains("contains no readable backup"))
        #expect(try Data(contentsOf: URL(filePath: file)).count > 512 << 10)
        let later = try await cluster.claim("later", holder: "b")
        _ = try await cluster.terminate(1)
        try await cluster.restore(file)
        #expect(try await cluster.holdfast("lease", "claim", "db", "--holder", "b").status == 3)
        #expect(try await cluster.claim("db", holder: "a") > later)
        #expect(try await cluster.claim("later", holder: "c") > later)
        #expect(try await cluster.succeed("account", "list").contains("user-alice"))
    }

    @Test("the last controller of three provides its whole log for a new cluster, even after a restart")
    func recover() async throws {
        let cluster = try TestCluster()
        try await cluster.leader()
        try await cluster.succeed("cluster", "transfer", "1")
        _ = try await cluster.claim("db", holder: "a")
        let file = "\(cluster.directory)/recovered"
        #expect(try await cluster.holdfast("cluster", "recover", file).errors.contains("nothing is lost"))
        for id in [2, 3] as [UInt64] { try await cluster.kill9(id) }
        _ = try await cluster.terminate(1)
        try cluster.start(1)
        try await eventually("the state is saved") {
            try await cluster.holdfast("cluster", "recover", file).errors.contains("may be lost")
        }
        _ = try await cluster.terminate(1)
        try await cluster.restore(file)
        #expect(try await cluster.holdfast("lease", "claim", "db", "--holder", "b").status == 3)
    }

    @Test("a backup from a later time than the clock shows is restored only with --tokens-above")
    func clockBehind() async throws {
        let cluster = try TestCluster(size: 1)
        try await cluster.leader()
        let file = URL(filePath: "\(cluster.directory)/backup")
        try await cluster.succeed("backup", file.path)
        var backup = try BackupFile(decoding: Data(contentsOf: file), name: "backup")
        backup.header.seconds += 86_400
        try backup.encoded().write(to: file)
        for (above, status) in [(0, 1), ((1 << 52) - 1, 0)] as [(Int, Int32)] {
            let result = try await cluster.holdfastd(
                "restore",
                file.path,
                "--yes",
                "--directory",
                "\(cluster.directory)/new",
                "--controller",
                "1=new:1",
                "--tokens-above",
                "\(above)"
            )
            #expect(result == status)
        }
    }

    @Test("a new cluster can remove a controller that has never started")
    func neverStarted() async throws {
        let cluster = try TestCluster(start: false)
        for id in [1, 2] as [UInt64] { try cluster.start(id) }
        try await cluster.leader()
        try await cluster.succeed("cluster", "remove", "3")
    }

    @Test(
        "on a full disk, Raft continues without a restart while the log needs no new space",
        .enabled("needs permission to mount a file system") { await canCreateNamespaces() }
    )
    func fullDisk() async throws {
        let ports = try [reservePort(), reservePort()]
        let script = """
            set -e
            mount -t tmpfs -o size=8m disk /mnt
            holdfastd bootstrap --directory /mnt --controller 1=127.0.0.1:\(ports[0]),127.0.0.1:\(ports[1])
            start() { holdfastd run --config /mnt/1/holdfastd.json 2>/dev/null & }
            claim() { for _ in $(seq $1); do holdfast lease run db -- true; done; }
            # A stop moves all new pages to the database, so later checkpoints need no space.
            start; claim 1; kill $!; wait $!
            # Leave free pages in the database, as the removal of old entries does.
            python3 -c 'import sqlite3; log = sqlite3.connect("/mnt/1/data/raft.db")
            log.executescript("CREATE TABLE old AS SELECT zeroblob(65536); DROP TABLE old"); log.close()'
            start; claim 3
            cat /dev/zero >/mnt/rest 2>/dev/null || true
            claim 6
            holdfast status --format json | grep -q '"term":3,'
            """
        let path = program("holdfast").deletingLastPathComponent().path
        let variables = ["PATH=\(path):/usr/bin:/bin", "HOLDFAST_CONFIG=/mnt/client.json"]
        // Run the script in its own namespaces, so that its mounts and child processes disappear when it ends.
        try await runSuccessfully(
            ["unshare", "--mount-proc", "--pid", "--fork", "timeout", "120", "env"] + variables + ["sh", "-c", script]
        )
    }

    private static let previous = ProcessInfo.processInfo.environment["HOLDFAST_PREVIOUS"].map { URL(filePath: $0) }

    @Test(
        "controllers can go back until the last one is upgraded, and leases, a pin and an old token stay valid",
        .onlyInSuite("upgrade")
    )
    func upgrade() async throws {
        let previous = try #require(Self.previous)
        let cluster = try TestCluster(start: false)
        try await cluster.bootstrapAgain(with: previous)
        for id in 1...3 as ClosedRange<UInt64> {
            // Take snapshots often, so that the old and the new release must also read each other's snapshots.
            try cluster.configure(
                id,
                ["raft": ["heartbeat-ms": 150, "election-timeout-ms": 1_500, "snapshot-threshold": 100]]
            )
            try cluster.start(id, executable: previous)
        }
        try await cluster.whileHolding {
            func restart(_ ids: ClosedRange<UInt64>, with executable: URL) async throws {
                for id in ids {
                    // Kill controller 2 instead of stopping it. Unlike a clean stop, a crash leaves SQLite's
                    // write-ahead log on disk, so the test also checks that the other release can read that file.
                    if id == 2 { try await cluster.kill9(id) } else { #expect(try await cluster.terminate(id) == 0) }
                    try cluster.start(id, executable: executable)
                    try await cluster.waitForVoters([1, 2, 3])
                }
            }
            let files = ["old", "new"].map { "\(cluster.directory)/\($0).json" }
            try await cluster.succeed("account", "add", "app", "--role", "user", "--save", files[0])
            try await cluster.succeed("lease", "pin", "pinned")
            try await cluster.succeed("lease", "claim", "pinned", "--holder", "gone", "--for", "2s")
            try await cluster.succeed("backup", "\(cluster.directory)/backup")

            // Upgrade only controller 1, and send it a request to replace (rotate) an account's token. The leader still
            // runs the previous release, and must be able to apply this change.
            try await restart(1...1, with: program("holdfastd"))
            var first = try ClientConfiguration.load(path: cluster.clientFile)
            first.controllers = [cluster.controllers[0].address]
            try first.write(to: "\(cluster.directory)/first.json")
            let rotation = try await run(
                program("holdfast"),
                ["account", "rotate", "app", "--keep-old-for", "1h", "--save", files[1]],
                environment: ["HOLDFAST_CONFIG": "\(cluster.directory)/first.json"]
            )
            try #require(rotation.status == 0, "\(rotation.errors)")
            try await restart(2...2, with: program("holdfastd"))

            // The upgraded controllers must still write the old formats, also as the leader.
            try await cluster.succeed("cluster", "transfer", "1")
            for (ids, executable) in [(1...2, previous), (1...3, program("holdfastd"))] as [(ClosedRange<UInt64>, URL)]
            {
                #expect(!(1...3).contains { cluster.log($0).contains("switches to the new formats") })
                try await restart(ids, with: executable)
                for file in files {
                    let client = try LeaseClient(.load(path: file))
                    #expect(try await client.check("pinned").holder == "gone")
                    await client.close()
                }
            }
            try await eventually("the cluster has switched") {
                (1...3).contains { cluster.log($0).contains("switches to the new formats") }
            }

            // The previous release cannot return now, and leaves the data intact.
            try await cluster.succeed("lease", "claim", "after-the-switch")
            #expect(try await cluster.terminate(3) == 0)
            try cluster.start(3, executable: previous)
            #expect(try await cluster.waitForEnd(3) == EX_CONFIG && cluster.log(3).contains("upgrade this controller"))
            try cluster.start(3)
            try await cluster.waitForVoters([1, 2, 3])
        }
        // The previous release has written the state in this backup.
        for id in 1...3 as ClosedRange<UInt64> { try await cluster.kill9(id) }
        try await cluster.restore("\(cluster.directory)/backup")
        #expect(try await cluster.succeed("lease", "check", "pinned").contains("gone"))
    }

    @Test(
        "a cluster at its limit of bytes keeps its leases through restarts, a new member and a restore, and old cursors give a gap"
    )
    func fullState() async throws {
        let cluster = try TestCluster(start: false)
        for id in 1...3 as ClosedRange<UInt64> {
            try cluster.configure(id, ["limits": ["state-bytes": 1 << 20]])
            try cluster.start(id)
        }
        try await cluster.leader()
        var client = try LeaseClient(.load(path: cluster.clientFile))
        // Each of these leases counts as 512 bytes of state.
        let claims = (1_000..<3_048).map {
            ClaimRequest(Lease("\($0)" + String(repeating: "x", count: 438)), holder: "a", for: .seconds(3_600))
        }
        for start in stride(from: 0, to: claims.count, by: 128) {
            _ = try await client.claim(Array(claims[start..<start + 128]), timeout: .seconds(60))
        }
        for id in 1...3 as ClosedRange<UInt64> {
            #expect(try await cluster.terminate(id) == 0)
            try cluster.start(id)
            try await cluster.waitForVoters([1, 2, 3])
        }
        // Retry until the error names the limit. A restarted controller can name the limit only after it has applied
        // its log. Until then, it forwards the claim to the leader, which rejects it with an error about overload.
        try await eventually("the refusal names the limit") {
            let result = try await cluster.holdfast("lease", "claim", "more")
            #expect(result.status == 4, "\(result.output)\(result.errors)")
            return result.errors.contains("limits.state-bytes")
        }
        try await cluster.succeed("lease", "extend", claims[0].lease.name, "--holder", "a")
        try await cluster.add(4)
        try await cluster.waitForVoters([1, 2, 3, 4])
        let cursor = try await client.check("any", timeout: .seconds(60)).cursor
        try await cluster.succeed("backup", "\(cluster.directory)/backup")
        await client.close()
        for id in 1...4 as ClosedRange<UInt64> { try await cluster.kill9(id) }
        try await cluster.restore("\(cluster.directory)/backup")
        client = try LeaseClient(.load(path: cluster.clientFile))
        for (prefix, count) in [("1", 1_000), ("2", 1_000), ("3", 48)] {
            #expect(try await client.list(ListQuery(prefix: prefix), timeout: .seconds(60)).leases.count == count)
        }
        for after in [cursor, "\(UInt64.max).0"] { #expect(try await client.changes(WatchQuery(after: after)).hasGap) }
        await client.close()
    }
}
