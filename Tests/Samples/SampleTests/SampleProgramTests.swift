import Foundation
import HoldfastClient
import HoldfastController
import HoldfastRPC
import HoldfastTestSupport
import HoldfastWire
import NIOCore
import NIOPosix
import NIOSSL
import Testing

/// Starts the real programs on the samples.
@Suite struct SampleProgramTests {
    @Test("a controller on a stored data directory answers as its release did", arguments: Sample.releases)
    func dataDirectory(release: String) async throws {
        let sample = try await Sample(release)
        let port = try reservePort()
        let settings = """
            {"data-directory": "data", "listen": "127.0.0.1:\(port)", "peer-listen": "127.0.0.1:\(try reservePort())"}
            """
        try writePrivate(settings, to: sample.path("holdfastd.json"))
        var client = try ClientConfiguration.load(path: sample.path("client.json"))
        client.caCertificate = try sample.renewIdentity()
        try await sample.run("holdfastd", "adopt", "--config", sample.path("holdfastd.json"))
        let controller = try sample.start("holdfastd", "run", "--config", "holdfastd.json")
        defer { if controller.isRunning { kill(controller.processIdentifier, SIGKILL) } }
        try await self.waitUntilReady(controller, "holdfastd.json", sample)
        try await self.expectAnswers("answers-of-data.jsonl", of: sample, port: port, client)

        // The recorder has derived these tokens from the texts. The first one was replaced, but is still valid.
        for text in ["early-user", "early-user-new"] {
            try await self.logIn("early-user", Account.hash(of: text), port: port, client).close()
        }
        await #expect(throws: (any Error).self) {
            try await self.logIn("early-removed-admin", Account.hash(of: "early-removed-admin"), port: port, client)
                .close()
        }
    }

    @Test("a cluster from a stored backup answers as its release did", arguments: Sample.releases)
    func backup(release: String) async throws {
        let sample = try await Sample(release)
        let port = try reservePort()
        try await sample.run(
            "holdfastd",
            "restore",
            sample.path("backup"),
            "--directory=\(sample.path("new"))",
            "--controller=1=127.0.0.1:\(port),127.0.0.1:\(try reservePort())",
            // With this option, the new tokens do not depend on the date, which may even be before that of the backup.
            "--tokens-above=4500000000000000"
        )
        let controller = try sample.start("holdfastd", "run", "--config", "new/1/holdfastd.json")
        defer { if controller.isRunning { kill(controller.processIdentifier, SIGKILL) } }
        try await self.waitUntilReady(controller, "new/1/holdfastd.json", sample)
        let client = try ClientConfiguration.load(path: sample.path("new/client.json"))
        try await self.expectAnswers("answers-of-backup.jsonl", of: sample, port: port, client)
    }

    @Test("an agent keeps the stored programs stopped, and reports the last crash", arguments: Sample.releases)
    func agent(release: String) async throws {
        let sample = try await Sample(release)
        // The time of a crash is that of its file, which Git does not store.
        try await runSuccessfully(["touch", "--date=2027-01-02T03:04:05Z", sample.path("agent/last-crash")])
        let stack = ["first", "second", "third"].map { "\($0): touch \($0); exec sleep 999\n" }
        try writePrivate(stack.joined(), to: sample.path("holdfast.yaml"))
        let socket = "--socket=\(sample.path("socket"))"
        let agent = try sample.start("holdfast-agent", "run", "--state=agent", socket)
        defer { if agent.isRunning { kill(agent.processIdentifier, SIGKILL) } }
        try await eventually { FileManager.default.fileExists(atPath: sample.path("first")) || !agent.isRunning }
        try await eventually { try sample.text("log").contains("crashed the agent") || !agent.isRunning }
        let log = try sample.text("log")
        #expect(log.contains("first crashed the agent at 2027-01-02T03:04:05Z: Aborted"))
        for name in ["second", "third"] {
            let reason = try await eventually("the agent answers") {
                let result = try await run(program("holdfast-agent"), ["why", name, socket])
                try #require(agent.isRunning)
                return result.output.isEmpty ? nil : result.output
            }
            #expect(reason.contains("since 20"), "\(name) has been stopped since the recording")
            #expect(!FileManager.default.fileExists(atPath: sample.path(name)))
        }
    }

    private func waitUntilReady(_ controller: Process, _ settings: String, _ sample: Sample) async throws {
        try await eventually("the controller is ready") {
            try #require(controller.isRunning, "\((try? sample.text("log")) ?? "")")
            return try await run(program("holdfastd"), ["health", "--config", sample.path(settings)]).status == 0
        }
    }

    /// Connects only to `port`. A `LeaseClient` could also try the addresses in the sample, which are not those of this
    /// test's controller.
    private func logIn(_ account: String, _ token: String, port: Int, _ client: ClientConfiguration) async throws
        -> RPCClient
    {
        var tls = TLSConfiguration.makeClientConfiguration()
        tls.trustRoots = .certificates(try NIOSSLCertificate.fromPEMBytes(Array(client.caCertificate.utf8)))
        let connection = try await RPCClient.connect(
            host: "127.0.0.1",
            port: port,
            tls: try NIOSSLContext(configuration: tls),
            group: MultiThreadedEventLoopGroup.singleton,
            timeout: .seconds(60)
        )
        let credentials: JSONValue = ["auth-tag": .string("user-\(account)"), "credentials": .string(token)]
        _ = try await connection.call(facade: "Admin", version: 3, method: "Login", params: credentials)
        return connection
    }

    private func expectAnswers(_ file: String, of sample: Sample, port: Int, _ client: ClientConfiguration) async throws
    {
        let connection = try await self.logIn("admin", client.token, port: port, client)
        let lines = try sample.text(file).split(separator: "\n")
        try #require(!lines.isEmpty)
        for line in lines {
            let call = try JSONValue.parse(String(line))
            let method = try #require(call["method"]?.string).split(separator: ".").map(String.init)
            let (parameters, recorded) = (try #require(call["parameters"]), try #require(call["response"]))
            let response = try await connection.call(
                facade: method[0],
                version: 1,
                method: method[1],
                params: parameters
            )
            #expect(self.differences(response, from: recorded, at: "\(method) \(parameters)") == [])
        }
        await connection.close()
    }

    /// Ignores additional fields of `value`, because responses can get new ones.
    private func differences(_ value: JSONValue?, from recorded: JSONValue, at path: String) -> [String] {
        if let fields = recorded.object {
            return fields.members.flatMap { self.differences(value?[$0.key], from: $0.value, at: "\(path).\($0.key)") }
        }
        if let items = recorded.array, let actual = value?.array, items.count == actual.count {
            return items.indices.flatMap { self.differences(actual[$0], from: items[$0], at: "\(path)[\($0)]") }
        }
        return value == .some(recorded) ? [] : ["\(path) is \(value?.description ?? "missing"), not \(recorded)"]
    }
}
