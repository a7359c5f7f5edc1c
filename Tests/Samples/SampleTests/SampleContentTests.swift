import Foundation
import HoldfastClient
import HoldfastConsensus
import HoldfastExternalPrograms
import HoldfastLeases
import HoldfastWire
import ProcessWorkers
import Testing

@testable import EngineAgent
@testable import HoldfastController
@testable import holdfastd

/// Opens each sample with the readers of this release, and compares everything that they return with `expected`.
@Suite struct SampleContentTests {
    @Test("the log keeps its snapshot and its entries", arguments: Sample.releases)
    func log(release: String) async throws {
        let sample = try await Sample(release)
        let cluster = try IdentityFiles(directory: sample.path("data/identity")).readDescription()
        let path = sample.path("data/raft.db")
        #expect(throws: LogStoreError.self, "the stored origin shows that this is a copy") { try LogOrigin.check(path) }
        try LogOrigin.adopt(path)
        let store = try SQLiteLogStore.open(
            path: path,
            clusterID: cluster.clusterID,
            serverID: ServerID(cluster.controllerID)
        )
        defer { try? store.close() }
        var contents = Contents()
        try contents.add(store.load())
        try sample.expect(contents.lines, equal: "log")
    }

    @Test("the other files of a data directory keep their contents", arguments: Sample.releases)
    func dataDirectory(release: String) async throws {
        let sample = try await Sample(release)
        var contents = Contents()

        let certificate = try Certificate(pem: sample.text("data/identity/controller.pem"))
        let authorities = try Certificate.all(in: sample.text("data/identity/ca.pem"))
        let uri = try ControllerURI(of: certificate)
        #expect(authorities.contains(where: certificate.isSigned))
        contents.add("certificate of controller \(uri.controllerID) in cluster \(uri.clusterID)")
        for authority in authorities { contents.add("authority \(authority.fingerprint)") }

        try sample.renewIdentity()
        let cluster = try IdentityFiles(directory: sample.path("data/identity")).load().cluster
        contents.add("controller \(cluster.controllerID) in cluster \(cluster.clusterID), model \(cluster.model)")
        contents.add("last id \(cluster.lastID ?? 0)")
        for member in cluster.controllers {
            contents.add("member \(member.id)=\(member.address),\(member.peerAddress ?? "")")
        }
        contents.add(administrators: cluster.accounts)

        contents.add("# accounts.json")
        contents.add(try JSONDecoder().decode(AccountTable.self, from: Data(sample.text("data/accounts.json").utf8)))

        contents.add("# starts.json")
        struct Peers: Decodable { let peers: [String: Starts] }
        let peers = try JSONDecoder().decode(Peers.self, from: Data(sample.text("data/starts.json").utf8)).peers
        let starts = try StartHistory(path: sample.path("data/starts.json"))
        // Opening the history has added a start.
        let own = try #require(starts.own)
        contents.add("\(own.count - 1) starts: \(Array(own.ids.dropLast()))")
        for id in 1...(cluster.lastID ?? 1) { contents.add("\(id) has acknowledged \(starts.acknowledged(by: id))") }
        // The history does not return the starts of other controllers, but compares reports with them.
        for (name, reported) in peers.sorted(by: { $0.key < $1.key }) {
            let peer = try #require(UInt64(name))
            #expect(!starts.isOutdated(reported, of: peer))
            #expect(starts.isOutdated(Starts(count: reported.count, ids: [0]), of: peer))
            contents.add("\(peer) has reported \(reported.count) starts, lately \(reported.ids)")
        }
        try sample.expect(contents.lines, equal: "data")
    }

    @Test("a backup keeps its contents", arguments: Sample.releases)
    func backup(release: String) async throws {
        let sample = try await Sample(release)
        let backup = try Backup(path: sample.path("backup"))
        var contents = Contents()
        contents.add("backup of model \(backup.header.model) at \(backup.header.seconds)")
        if let origin = backup.header.origin {
            contents.add("state of \(origin.position.cluster) at time \(origin.position.time)")
            for member in origin.members {
                contents.add("member \(member.id)=\(member.address),\(member.peerAddress ?? "")")
            }
            if let source = origin.source {
                let position = source.position
                contents.add(
                    "from \(position.cluster) at time \(position.time), date \(source.seconds), opened \(source.opened)"
                )
            }
        }
        contents.add(backup.state)
        try sample.expect(contents.lines, equal: "backup")
    }

    @Test("a secret keeps its contents", arguments: Sample.releases, ["secret-created", "secret-shown"])
    func secret(release: String, name: String) async throws {
        let sample = try await Sample(release)
        var contents = Contents()
        // Only the initializer with a path requires a valid key.
        let stored = try JSONDecoder().decode(ClusterSecret.self, from: Data(sample.text("\(name).json").utf8))
        contents.add("authority \(try Certificate(pem: stored.authority.certificate).fingerprint)")

        let authority = try sample.renewSecret("\(name).json")
        let secret = try ClusterSecret(path: sample.path("\(name).json"))
        #expect(secret.authority == authority)
        contents.add(administrators: secret.accounts)
        if let founders = secret.founders { contents.add("founders \(founders)") }
        if let changes = secret.accountChanges { contents.add("changed until \(changes.version): \(changes.names)") }
        try sample.expect(contents.lines, equal: name)
    }

    @Test("a client file keeps its contents", arguments: Sample.releases, ["client", "client-with-model"])
    func client(release: String, name: String) async throws {
        let sample = try await Sample(release)
        let client = try ClientConfiguration.load(path: sample.path("\(name).json"))
        let lines = [
            "controllers \(client.controllers)", "authority \(try Certificate(pem: client.caCertificate).fingerprint)",
            "account \(client.account)", "token \(client.token)", "model '\(client.model)'",
        ]
        try sample.expect(lines, equal: name)
    }

    @Test("the record of a scheduled job keeps its contents", arguments: Sample.releases.dropFirst(3))
    func job(release: String) async throws {
        let sample = try await Sample(release)
        let stored = try #require(try LocalJobRecords(directory: sample.path(".")).readRecord("backup"))
        let record = try #require(JobRecord(text: stored.text))
        let runs = [("running", record.running), ("last", record.last)].map { name, run in
            "\(name): \(run.map { "\($0.id) on \($0.host) at \($0.time), \($0.result ?? "no result")" } ?? "none")"
        }
        let line = "\(record.schedule) in \(record.zone) up to \(record.time), success at \(record.success ?? 0)"
        try sample.expect([line] + runs, equal: "job")
    }

    @Test("an agent's record of faults keeps its contents", arguments: Sample.releases)
    func faults(release: String) async throws {
        let sample = try await Sample(release)
        let record = try JSONDecoder().decode(FaultRecord.self, from: Data(sample.text("agent/faults.json").utf8))
        // The methods of the record return only parts of its private properties.
        let properties = Mirror(reflecting: record)
        let crashes = try #require(properties.descendant("crashes") as? [FaultRecord.Crash])
        let cleared = try #require(properties.descendant("cleared") as? [String: Int])
        let versions = try #require(properties.descendant("pluginVersions") as? [String: UInt64])
        let parks = try #require(properties.descendant("parks") as? [String: Date])
        var lines = crashes.map {
            "crash \($0.number) at \($0.time.formatted(.iso8601)), worker \($0.worker ?? "none"), plugin \($0.plugin ?? "none")"
        }
        lines += cleared.map { "\($0.key) is cleared up to crash \($0.value)" }.sorted()
        lines += versions.map { "\($0.key) has version \($0.value)" }.sorted()
        lines += parks.map { "\($0.key) is parked since \($0.value.formatted(.iso8601))" }.sorted()
        try sample.expect(lines, equal: "faults")
    }
}
