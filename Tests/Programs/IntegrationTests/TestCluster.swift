import ClusterIdentity
import Foundation
import HoldfastClient
import HoldfastController
import JSON
import MetricsClient
import NIOPosix
import NIOSSL
import RPC
import TestSupport
import Testing
import Utilities

/// A cluster whose controllers are real processes on free ports, with their files in a new directory.
final class TestCluster {
    let directory: String
    var controllers: [ClusterController]
    private var processes: [UInt64: Process] = [:]
    private let token: String
    private let model: String
    private let tls: NIOSSLContext

    /// Creates the files of the cluster. Also starts all controllers, unless `start` is `false`.
    init(size: Int = 3, start: Bool = true, bootstrappedBy executable: URL? = nil) throws {
        let directory = NSTemporaryDirectory() + "holdfast-\(UUID().uuidString)"
        let addresses = try freePorts(2 * size).map { "127.0.0.1:\($0)" }
        self.controllers = (0..<size).map {
            ClusterController(
                id: UInt64($0 + 1),
                address: addresses[$0],
                peerAddress: addresses[size + $0]
            )
        }
        self.directory = directory
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        let bootstrap = Bootstrap(directory: directory, controllers: self.controllers, faultInjection: true)
        if let executable {
            let members = (0..<size).map { "--controller=\($0 + 1)=\(addresses[$0]),\(addresses[size + $0])" }
            try Process.run(executable, arguments: ["bootstrap", "--directory", directory] + members).waitUntilExit()
        } else {
            try bootstrap.write()
        }
        let client = try JSONValue.parse([UInt8](Data(contentsOf: URL(fileURLWithPath: bootstrap.clientFile))))
        self.token = try #require(client["token"]?.string)
        self.model = try #require(client["model"]?.string)
        var configuration = TLSConfiguration.makeClientConfiguration()
        let authority = try #require(client["ca-certificate"]?.string)
        configuration.trustRoots = .certificates(try NIOSSLCertificate.fromPEMBytes(Array(authority.utf8)))
        self.tls = try NIOSSLContext(configuration: configuration)
        for controller in self.controllers { try self.useLongTimeouts(controller.id) }
        if start { for controller in self.controllers { try self.start(controller.id) } }
    }

    deinit {
        for process in self.processes.values where process.isRunning { kill(process.processIdentifier, SIGKILL) }
        for process in self.processes.values { process.waitUntilExit() }
        try? FileManager.default.removeItem(atPath: self.directory)
    }

    var clientFile: String { "\(self.directory)/client.json" }
    func dataDirectory(_ id: UInt64) -> String { "\(self.directory)/\(id)/data" }
    func log(_ id: UInt64) -> String {
        (try? String(contentsOfFile: "\(self.directory)/\(id)/log", encoding: .utf8)) ?? ""
    }

    // MARK: Processes

    /// Configures longer timeouts than by default, so that a busy machine does not cause elections.
    func useLongTimeouts(_ id: UInt64) throws {
        // Benchmarks use release builds, and must measure the default settings.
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
    func kill9(_ id: UInt64) {
        guard let process = self.processes.removeValue(forKey: id) else { return }
        kill(process.processIdentifier, SIGKILL)
        process.waitUntilExit()
    }

    /// Stops a controller and returns its exit status.
    func terminate(_ id: UInt64) -> Int32 {
        guard let process = self.processes.removeValue(forKey: id) else { return -1 }
        process.terminate()
        process.waitUntilExit()
        return process.terminationStatus
    }

    /// Waits until a controller ends by itself, and returns its exit status. If it still runs after three minutes,
    /// kills it.
    func waitForEnd(_ id: UInt64) -> Int32 {
        guard let process = self.processes.removeValue(forKey: id) else { return -1 }
        let limit = DispatchSource.makeTimerSource()
        limit.schedule(deadline: .now() + 180)
        limit.setEventHandler { kill(process.processIdentifier, SIGKILL) }
        limit.resume()
        defer { limit.cancel() }
        process.waitUntilExit()
        return process.terminationStatus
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
            tls: self.tls,
            group: MultiThreadedEventLoopGroup.singleton,
            timeout: .seconds(60)
        )
        _ = try await client.call(
            facade: "Admin",
            version: 3,
            method: "Login",
            params: ["auth-tag": "user-admin", "credentials": .string(self.token)]
        )
        return client
    }

    func get(_ path: String, of id: UInt64) async throws -> HTTPGet.Response {
        let controller = try #require(self.controllers.first { $0.id == id })
        let address = try HostAndPort(controller.address)
        let get = HTTPGet(host: address.host, port: address.port, tls: self.tls, credentials: "admin:\(self.token)")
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
    func holdfast(_ arguments: String...) throws -> (status: Int32, output: String, errors: String) {
        try self.holdfast(arguments)
    }

    func holdfast(_ arguments: [String]) throws -> (status: Int32, output: String, errors: String) {
        let process = Process()
        process.executableURL = program("holdfast")
        process.arguments = arguments
        process.environment = ["HOLDFAST_CONFIG": self.clientFile, "PATH": "/usr/bin:/bin"]
        let output = Pipe()
        let errors = Pipe()
        process.standardOutput = output
        process.standardError = errors
        try process.run()
        let text = output.fileHandleForReading.readDataToEndOfFile()
        let errorText = errors.fileHandleForReading.readDataToEndOfFile()
        process.waitUntilExit()
        return (
            process.terminationStatus, String(decoding: text, as: UTF8.self),
            String(decoding: errorText, as: UTF8.self)
        )
    }
}

/// The ports that tests have received. The kernel can offer one of them again while its controller is not running.
private let assignedPorts = Locked<Set<Int>>([])

/// Returns the numbers of free ports. `Bootstrap` writes the addresses of all controllers to files, so the ports must
/// be known before the controllers start.
func freePorts(_ count: Int) throws -> [Int] {
    var sockets: [Int32] = []
    defer { for socket in sockets { close(socket) } }
    var ports: [Int] = []
    while ports.count < count {
        let socket = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        sockets.append(socket)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let port: UInt16? = withUnsafeMutablePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                guard bind(socket, $0, length) == 0, getsockname(socket, $0, &length) == 0 else { return nil }
                return $0.withMemoryRebound(to: sockaddr_in.self, capacity: 1) {
                    UInt16(bigEndian: $0.pointee.sin_port)
                }
            }
        }
        let number = Int(try #require(port))
        if assignedPorts.withLock({ $0.insert(number).inserted }) { ports.append(number) }
    }
    return ports
}
