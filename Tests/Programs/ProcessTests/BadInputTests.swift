import DependencyEngine
import EngineAgent
import Foundation
import HoldfastController
import HoldfastTestSupport
import Testing
import holdfastd

@testable import Harness

@Suite(.slow, .serialized) struct BadInputTests {
    /// Starts controller 1 and waits until it ends. Returns its exit status and its log.
    private func end(of cluster: TestCluster) async throws -> (status: Int32, log: String) {
        try cluster.start(1)
        return (try await cluster.waitForEnd(1), cluster.log(1))
    }

    @Test("a second controller with the same data directory fails, and leaves the first one its engine socket")
    func inUse() async throws {
        try await Shell.with { shell in
            try await eventually {
                FileManager.default.fileExists(atPath: shell.cluster.dataDirectory(1) + "/engine.socket")
            }
            #expect(try await shell.run("holdfastd run --config 1/holdfastd.json") == 1)
            try await shell.waitForOutput("is in use by another agent (process ")
            #expect(try await shell.run("holdfast engine why raft --socket 1/data/engine.socket") == 0)
        }
    }

    @Test("an agent with the log of another cluster exits and does not change it")
    func foreignDirectory() async throws {
        let ours = try TestCluster(size: 1, start: false)
        let theirs = try TestCluster(size: 1, start: false)
        let log = ours.dataDirectory(1) + "/raft.db"
        try FileManager.default.removeItem(atPath: log)
        try FileManager.default.copyItem(atPath: theirs.dataDirectory(1) + "/raft.db", toPath: log)
        let before = try Data(contentsOf: URL(fileURLWithPath: log))
        let (status, output) = try await self.end(of: ours)
        #expect(status == 78)
        #expect(output.contains("belongs to cluster"))
        #expect(try Data(contentsOf: URL(fileURLWithPath: log)) == before)
    }

    @Test("an agent without its log exits instead of starting with an empty one")
    func lostLog() async throws {
        let cluster = try TestCluster(size: 1, start: false)
        try FileManager.default.removeItem(atPath: cluster.dataDirectory(1) + "/raft.db")
        let (status, output) = try await self.end(of: cluster)
        #expect(status == 78)
        #expect(output.contains("raft.db"))
    }

    @Test("an agent with a damaged log exits and does not change it")
    func corruptLog() async throws {
        let cluster = try TestCluster(size: 1, start: false)
        let log = cluster.dataDirectory(1) + "/raft.db"
        let garbage = Data(repeating: 0x5A, count: 8_192)
        try garbage.write(to: URL(fileURLWithPath: log))
        let (status, output) = try await self.end(of: cluster)
        #expect(status == 78)
        #expect(output.contains("raft.db"))
        #expect(try Data(contentsOf: URL(fileURLWithPath: log)) == garbage)
    }

    @Test("an agent waits while its certificate has expired or is not valid yet", arguments: [-7_200.0, 864_000])
    func invalidCertificate(offset: TimeInterval) async throws {
        let cluster = try TestCluster(size: 1, start: false)
        let files = IdentityFiles(directory: cluster.dataDirectory(1) + "/identity")
        let issuer = try ClusterAuthority(clusterID: files.load().clusterID, now: Date() + offset)
        let invalid = try issuer.issue(to: cluster.controllers[0], now: Date() + offset, validFor: 3_600)
        let valid = cluster.directory + "/valid"
        try FileManager.default.copyItem(atPath: cluster.dataDirectory(1) + "/identity", toPath: valid)
        try writePrivate(issuer.pem.certificate, to: files.authority)
        try writePrivate(invalid.certificate, to: files.certificate)
        try writePrivate(invalid.privateKey, to: files.privateKey)
        try cluster.start(1)
        try await eventually { cluster.log(1).contains("check the clock") }
        // Park (stop) the worker `identity`, so that it does not read the certificate files while the test replaces
        // them.
        let socket = cluster.dataDirectory(1) + "/engine.socket"
        try await eventually {
            try await cluster.holdfast("engine", "park", "identity", "--socket", socket).status == 0
        }
        try FileManager.default.removeItem(atPath: cluster.dataDirectory(1) + "/identity")
        try FileManager.default.moveItem(atPath: valid, toPath: cluster.dataDirectory(1) + "/identity")
        #expect(try await cluster.holdfast("engine", "resume", "identity", "--socket", socket).status == 0)
        try await cluster.leader()
    }

    @Test("an agent waits for a port that is in use")
    func portInUse() async throws {
        let first = try TestCluster(size: 1)
        try await first.leader()
        let second = try TestCluster(size: 1, start: false)
        let configuration = "\(second.directory)/1/holdfastd.json"
        try #"{"data-directory": "data", "listen": "\#(first.controllers[0].address)"}"#
            .write(toFile: configuration, atomically: true, encoding: .utf8)
        try second.start(1)
        try await eventually("the log reports the port in use") {
            second.log(1).contains("in use")
        }
        #expect(try await first.terminate(1) == 0)
        try await eventually("the agent listens on the free port") {
            second.log(1).contains("apiserver ready")
        }
    }

    @Test(
        "the error for an invalid configuration contains the name of the setting",
        arguments: [
            (#"{"listen": "h:1"}"#, "data-directory"), (#"{"data-directory": "d", "listen": "h"}"#, "listen"),
            (#"{"data-directory": "d", "listen": "h:1", "colour": 1}"#, "colour"),
            (#"{"data-directory": "d", "listen": "h:1", "raft": {"heartbeat-ms": -1}}"#, "heartbeat-ms"),
            (#"{"data-directory": "d", "listen": "h:1", "batch-operations": 0}"#, "batch-operations"),
            (#"{"data-directory": "d", "listen": "h:1", "limits": {"failed-logins": 3}}"#, "failed-logins"),
            (#"{"data-directory": "d", "listen": "h:1", "batch-operations": 70000}"#, "batch-operations"),
            (#"{"data-directory": "d", "listen": "h:1", "batch-bytes": 4194304}"#, "batch-bytes"),
            (#"{"data-directory": "d", "listen": "h:1", "fault-injection-append-ms": 20}"#, "fault-injection"),
            (
                #"{"data-directory": "d", "listen": "h:1", "fault-injection": true, "fault-injection-append-ms": -1}"#,
                "fault-injection-append-ms"
            ),
            (#"{"data-directory": 1, "listen": "h:1"}"#, "data-directory"), ("nonsense", "JSON"),
        ]
    )
    func configuration(text: String, named: String) throws {
        let path = NSTemporaryDirectory() + "holdfast-\(UUID().uuidString).json"
        defer { try? FileManager.default.removeItem(atPath: path) }
        try text.write(toFile: path, atomically: true, encoding: .utf8)
        do throws(ConfigurationError) {
            _ = try ControllerConfiguration.load(path: path)
            Issue.record("the configuration was accepted")
        } catch {
            #expect(error.description.contains(named))
        }
    }

    @Test("a configuration above the size limit is rejected")
    func largeConfiguration() throws {
        let path = NSTemporaryDirectory() + "holdfast-\(UUID().uuidString).json"
        defer { try? FileManager.default.removeItem(atPath: path) }
        try Data(repeating: 32, count: 2 << 20).write(to: URL(fileURLWithPath: path))
        #expect(throws: ConfigurationError.self) { try ControllerConfiguration.load(path: path) }
    }

    @Test("bootstrap does not overwrite an existing cluster")
    func bootstrapTwice() throws {
        let cluster = try TestCluster(size: 1, start: false)
        #expect(throws: (any Error).self) {
            try Bootstrap(directory: cluster.directory, controllers: cluster.controllers).write()
        }
    }
}
