import Foundation
import HoldfastClient
import HoldfastController
import HoldfastMetricsClient
import HoldfastRPC
import HoldfastTestSupport
import HoldfastUtilities
import HoldfastWire
import NIOPosix
import NIOSSL
import Testing
import holdfastd

/// A cluster whose controllers are real processes on free ports, with their files in a new directory.
final class TestCluster {
    let directory: String
    var controllers: [ClusterController]
    private var processes: [UInt64: Process] = [:]
    private let logs = TestLogs()
    private var credentials: Credentials

    private struct Credentials {
        let token: String
        let tls: NIOSSLContext

        init(_ client: ClientConfiguration) throws {
            var tls = TLSConfiguration.makeClientConfiguration()
            tls.trustRoots = .certificates(try NIOSSLCertificate.fromPEMBytes(Array(client.caCertificate.utf8)))
            self.tls = try NIOSSLContext(configuration: tls)
            self.token = client.token
        }
    }

    /// Creates the files of the cluster. Also starts all controllers, unless `start` is `false`.
    init(size: Int = 3, start: Bool = true) throws {
        let directory = NSTemporaryDirectory() + "holdfast-\(UUID().uuidString)"
        let addresses = try (0..<2 * size).map { _ in "127.0.0.1:\(try reservePort())" }
        self.controllers = (0..<size).map {
            ClusterController(
                id: UInt64($0 + 1),
                address: addresses[$0],
                peerAddress: addresses[size + $0]
            )
        }
        self.directory = directory
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        try Bootstrap(directory: directory, controllers: self.controllers, faultInjection: true).write()
        let client = try ClientConfiguration.load(path: "\(directory)/client.json")
        self.credentials = try Credentials(client)
        for controller in self.controllers { try self.useLongTimeouts(controller.id) }
        if start { for controller in self.controllers { try self.start(controller.id) } }
    }

    /// Replaces the files of the cluster by those that another build of `holdfastd` creates.
    func bootstrapAgain(with executable: URL) async throws {
        try FileManager.default.removeItem(atPath: self.directory)
        let members = self.controllers.map { "--controller=\($0.id)=\($0.address),\($0.peerAddress ?? "")" }
        try await runSuccessfully([executable.path, "bootstrap", "--directory", self.directory] + members)
        self.credentials = try Credentials(.load(path: self.clientFile))
        for controller in self.controllers { try self.useLongTimeouts(controller.id) }
    }

    deinit {
        for process in self.processes.values where process.isRunning { kill(process.processIdentifier, SIGKILL) }
        self.logs.keepLogsAndRemove(self.directory)
    }

    var clientFile: String { "\(self.directory)/client.json" }
    func dataDirectory(_ id: UInt64) -> String { "\(self.directory)/\(id)/data" }
    func log(_ id: UInt64) -> String {
        (try? String(contentsOfFile: "\(self.directory)/\(id)/log", encoding: .utf8)) ?? ""
    }

    // MARK: Processes

    /// Configures longer timeouts than by default, so that a busy machine does not cause elections.
    func useLongTimeouts(_ id: UInt64) throws {
        // Keep the default timeouts if `HOLDFAST_PROGRAMS` is set. Benchmarks use this variable to select release
        // builds, and they must measure the default settings.
        guard ProcessInfo.processInfo.environment["HOLDFAST_PROGRAMS"] == nil else { return }
        try self.configure(id, ["raft": ["heartbeat-ms": 150, "election-timeout-ms": 1_500]])
    }

    func start(_ id: UInt64, executable: URL = program("holdfastd")) throws {
        let process = Process()
        process.executableURL = executable
        process.arguments = ["run", "--config", "\(self.directory)/\(id)/holdfastd.json"]
        let log = "\(self.directory)/\(id)/log"
        if !FileManager.default.fileExists(atPath: log) { try Data().write(to: URL(fileURLWithPath: log)) }
        let handle = try #require(FileHandle(forWritingAtPath: log))
        try handle.seekToEnd()
        process.standardError = handle
        process.standardOutput = handle
        try process.run()
        self.processes[id] = process
    }

    /// Changes the configuration file of a controller. Call `start` or `reload` afterwards.
    func configure(_ id: UInt64, _ fields: [String: Any]) throws {
        let file = URL(fileURLWithPath: "\(self.directory)/\(id)/holdfastd.json")
        var all = try #require(JSONSerialization.jsonObject(with: Data(contentsOf: file)) as? [String: Any])
        all.merge(fields) { _, new in new }
        try JSONSerialization.data(withJSONObject: all).write(to: file)
    }

    /// Makes a controller read its configuration file again.
    func reload(_ id: UInt64) {
        guard let process = self.processes[id] else { return }
        kill(process.processIdentifier, SIGHUP)
    }

    /// Kills a controller with SIGKILL, to simulate a crash.
    func kill9(_ id: UInt64) async throws {
        if let process = self.processes[id] { kill(process.processIdentifier, SIGKILL) }
        _ = try await self.waitForEnd(id)
    }

    /// Stops a controller and returns its exit status.
    func terminate(_ id: UInt64) async throws -> Int32 {
        self.processes[id]?.terminate()
        return try await self.waitForEnd(id)
    }

    /// Waits until a controller has ended, and returns its exit status.
    func waitForEnd(_ id: UInt64) async throws -> Int32 {
        guard let process = self.processes[id] else { return -1 }
        let status = try await process.status()
        self.processes[id] = nil
        return status
    }

    // MARK: Clients

    /// Starts a cluster, waits until it has a leader, and passes it to `body` together with a client.
    static func withClient(size: Int = 3, _ body: (LeaseClient, TestCluster) async throws -> Void) async throws {
        let cluster = try TestCluster(size: size)
        try await cluster.leader()
        let client = try LeaseClient(.load(path: cluster.clientFile))
        try await body(client, cluster)
        await client.close()
    }

    /// Connects to one controller and logs in as the administrator.
    func connect(_ id: UInt64) async throws -> RPCClient {
        let controller = try #require(self.controllers.first { $0.id == id })
        let address = try HostAndPort(controller.address)
        let client = try await RPCClient.connect(
            host: address.host,
            port: address.port,
            tls: self.credentials.tls,
            group: MultiThreadedEventLoopGroup.singleton,
            timeout: .seconds(60)
        )
        _ = try await client.call(
            facade: "Admin",
            version: 3,
            method: "Login",
            params: ["auth-tag": "user-admin", "credentials": .string(self.credentials.token)]
        )
        return client
    }

    func get(_ path: String, of id: UInt64) async throws -> HTTPGet.Response {
        let controller = try #require(self.controllers.first { $0.id == id })
        let address = try HostAndPort(controller.address)
        let get = HTTPGet(
            host: address.host,
            port: address.port,
            tls: self.credentials.tls,
            credentials: "admin:\(self.credentials.token)"
        )
        return try await get(path, on: MultiThreadedEventLoopGroup.singleton)
    }

    /// Connects to any running controller that is not in `except`.
    func connectToAny(except: Set<UInt64> = []) async throws -> RPCClient {
        try await eventually("a controller accepts a connection") {
            for id in self.processes.keys.sorted() where !except.contains(id) {
                if let client = try? await self.connect(id) { return client }
            }
            return nil
        }
    }

    /// Waits until all running controllers that are not in `except` have the same leader, and returns its id.
    @discardableResult
    func leader(except: Set<UInt64> = []) async throws -> UInt64 {
        try await eventually("all controllers have the same leader") {
            var leaders: Set<Int64> = []
            for id in self.processes.keys where !except.contains(id) {
                guard let client = try? await self.connect(id),
                    let status = try? await client.call(facade: "Cluster", version: 1, method: "Status"),
                    let leader = status["leader"]?["id"]?.int
                else { return nil }
                leaders.insert(leader)
                await client.close()
            }
            guard leaders.count == 1, let leader = leaders.first else { return nil }
            return UInt64(leader)
        }
    }

    /// Runs the command `holdfast` for this cluster, and returns its exit status and its output.
    func holdfast(_ arguments: String...) async throws -> (status: Int32, output: String, errors: String) {
        try await self.holdfast(arguments)
    }

    func holdfast(_ arguments: [String]) async throws -> (status: Int32, output: String, errors: String) {
        let environment = ["HOLDFAST_CONFIG": self.clientFile, "PATH": "/usr/bin:/bin"]
        return try await run(program("holdfast"), arguments, environment: environment)
    }
}

extension TestCluster {
    /// Runs `holdfast`, which must succeed, and returns its output.
    @discardableResult
    func succeed(_ arguments: String...) async throws -> String {
        let result = try await self.holdfast(arguments)
        try #require(result.status == 0, "\(arguments): \(result.errors)")
        return result.output.trimmingCharacters(in: .newlines)
    }
}
