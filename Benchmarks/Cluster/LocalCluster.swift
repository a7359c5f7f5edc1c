import FoundationEssentials
import Glibc
import HoldfastClient
import HoldfastLoadReport
import HoldfastMetricsClient
import HoldfastRPC
import HoldfastWire
import NIOCore
import NIOPosix

/// How a benchmark sets up its cluster: the number of controllers, and the settings that it changes in their
/// configuration files.
struct ClusterSettings: Sendable {
    /// How followers forward operations to the leader.
    enum Transport: String, Sendable, CaseIterable {
        case api, pubsub
    }

    var controllers = 3
    var transport = Transport.api
    /// If set, each write to the Raft log takes at least this time. This lowers the capacity of the cluster, so that
    /// this machine can send more operations than the cluster can process.
    var appendMilliseconds: Int?
    /// The maximum number of operations in one log entry. If it is `nil`, the controllers use their default.
    var batchOperations: Int?
    /// Whether to start each controller in its own session with `setsid`, as a service manager does. With
    /// `kernel.sched_autogroup_enabled`, Linux then gives each session an equal share of the processors, however many
    /// threads it has.
    var isDetached = false
    var hasDefaultQuotas = false

    /// The words to put in front of a controller's command line: `setsid` if `isDetached` is true, and otherwise none.
    var commandPrefix: [String] {
        self.isDetached ? ["/usr/bin/setsid"] : []
    }

    /// Adds these settings to the content of a controller's configuration file, and returns the new content.
    func apply(to text: [UInt8]) throws -> [UInt8] {
        guard case .object(var file) = try JSONValue.parse(text) else {
            throw BenchmarkError("a controller's configuration is not a JSON object")
        }
        file["lease-transport"] = .string(self.transport.rawValue)
        // The benchmark uses one account for all clients of a large installation, so the default quotas are too small.
        if !self.hasDefaultQuotas {
            file["limits"] = [
                "account-leases": 2_000_000, "account-connections": 16_000, "account-waits": 1_000_000,
                "account-memory-bytes": 1_073_741_824,
            ]
        }
        if let milliseconds = self.appendMilliseconds {
            file["fault-injection"] = true
            file["fault-injection-append-ms"] = .int(Int64(milliseconds))
        }
        if let operations = self.batchOperations { file["batch-operations"] = .int(Int64(operations)) }
        return JSONValue.object(file).serialized
    }
}

/// A cluster whose controllers run on free ports of this machine. TLS and durable writes are enabled, as in production.
/// The ids of the controllers are 1, 2, 3 and so on.
actor LocalCluster {
    private let directory: String
    private let children: ChildProcesses
    private var running: [Int: ChildProcess] = [:]
    private let commandPrefix: [String]
    private nonisolated let ports: [Int]
    nonisolated let configuration: ClientConfiguration

    /// Creates the files of a cluster, but does not start it.
    init(_ settings: ClusterSettings, children: ChildProcesses) async throws {
        self.children = children
        self.commandPrefix = settings.commandPrefix
        let ports = try LoopbackPorts.free(2 * settings.controllers)
        self.ports = Array(ports.prefix(settings.controllers))
        self.directory = try await children.makeDirectory()
        var command = [try Self.program("holdfastd"), "bootstrap", "--directory", "\(self.directory)/cluster"]
        for (index, port) in self.ports.enumerated() {
            command += [
                "--controller", "\(index + 1)=127.0.0.1:\(port),127.0.0.1:\(ports[settings.controllers + index])",
            ]
        }
        let log = "\(self.directory)/bootstrap.log"
        guard await children.status(of: try await children.spawn(command, log: log)) == 0 else {
            throw BenchmarkError("\(command.joined(separator: " ")) failed: see \(log)")
        }
        self.configuration = try ClientConfiguration.load(path: "\(self.directory)/cluster/client.json")
        for id in 1...settings.controllers {
            let file = URL(filePath: "\(self.directory)/cluster/\(id)/holdfastd.json")
            try Data(settings.apply(to: Array(Data(contentsOf: file)))).write(to: file)
        }
    }

    /// Runs `body` with a new cluster that has a leader, and then stops the cluster. Its files are deleted after a
    /// success. After a failure they are kept, because they include the logs.
    static func with<Value: Sendable>(
        _ children: ChildProcesses,
        _ settings: ClusterSettings = ClusterSettings(),
        _ body: (LocalCluster) async throws -> Value
    ) async throws -> Value {
        let cluster = try await LocalCluster(settings, children: children)
        do {
            for id in 1...settings.controllers { try await cluster.startController(id) }
            _ = try await cluster.leader()
            _ = try await cluster.addUser("bench")
            let value = try await body(cluster)
            await cluster.stop()
            return value
        } catch {
            await cluster.stop(keepingLogs: true)
            throw error
        }
    }

    /// Adds an account with the role `user`, and returns the path of its configuration file.
    func addUser(_ name: String) async throws -> String {
        let file = self.file("\(name).json")
        let command = [try Self.program("holdfast"), "account", "add", name, "--role", "user", "--save", file]
        let child = try await self.children.spawn(
            command,
            log: self.file("account.log"),
            environment: ["HOLDFAST_CONFIG": self.administratorFile]
        )
        guard await self.children.status(of: child) == 0 else { throw BenchmarkError("cannot add an account") }
        return file
    }

    func startController(_ id: Int) async throws {
        self.running[id] = try await self.children.spawn(
            self.commandPrefix
                + [try Self.program("holdfastd"), "run", "--config", "\(self.directory)/cluster/\(id)/holdfastd.json"],
            log: "\(self.directory)/\(id).log"
        )
    }

    /// Stops a controller, and waits until its process has ended. SIGKILL simulates a crash.
    func stopController(_ id: Int, with signal: Int32 = SIGTERM) async {
        if let child = self.running.removeValue(forKey: id) { await self.children.end(child, with: signal) }
    }

    /// Sends a signal to a controller, for example SIGSTOP.
    func signal(_ id: Int, _ signal: Int32) {
        if let child = self.running[id] { kill(child.id, signal) }
    }

    func stop(keepingLogs: Bool = false) async {
        for id in self.running.keys { await self.stopController(id) }
        if keepingLogs {
            print("the controllers' logs are in \(self.directory)")
        } else {
            await self.children.removeDirectory(self.directory)
        }
    }

    /// The path of a program that was built together with this one.
    static func program(_ name: String) throws -> String {
        let own = try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
        let path = URL(filePath: own).deletingLastPathComponent().appending(path: name).path
        guard access(path, X_OK) == 0 else { throw BenchmarkError("\(path) is missing: build \(name) first") }
        return path
    }

    // MARK: The state of the controllers

    nonisolated var administratorFile: String { self.file("cluster/client.json") }

    /// The path of the configuration file that the benchmark's clients use. This is the file of the account `bench`,
    /// which has the role `user`. Until that account has been added, it is the administrator's file.
    nonisolated var clientFile: String {
        access(self.file("bench.json"), F_OK) == 0 ? self.file("bench.json") : self.administratorFile
    }

    /// Writes a copy of `clientFile` that lists only the controller `id`, and returns the path of the copy.
    nonisolated func clientFile(of id: Int) throws -> String {
        let path = self.file("bench-\(id).json")
        guard case .object(var file) = try JSONValue.parse(Array(Data(contentsOf: URL(filePath: self.clientFile))))
        else {
            throw BenchmarkError("the clients' configuration is not a JSON object")
        }
        file["controllers"] = [.string(self.configuration.controllers[id - 1])]
        try Data(JSONValue.object(file).serialized).write(to: URL(filePath: path))
        chmod(path, 0o600)
        return path
    }

    /// Returns the path for a file with this name in the cluster's directory. `stop()` deletes the directory.
    nonisolated func file(_ name: String) -> String { "\(self.directory)/\(name)" }

    var processIDs: [Int] { self.running.values.map { Int($0.id) }.sorted() }

    /// Returns the memory and processor time of each running controller, by the controller's id.
    func usage() throws -> [Int: ProcessUsage] {
        try self.running.mapValues { child in
            guard let usage = ProcessUsage(of: Int(child.id)) else {
                throw BenchmarkError("controller process \(child.id) has ended")
            }
            return usage
        }
    }

    nonisolated func metrics(of id: Int) async throws -> ScrapedMetrics {
        let tls = try self.configuration.makeTLSContext()
        let get = HTTPGet(
            host: "127.0.0.1",
            port: self.ports[id - 1],
            tls: tls,
            credentials: "\(self.configuration.account):\(self.configuration.token)"
        )
        let answer = try await get("/metrics", on: MultiThreadedEventLoopGroup.singleton)
        return try ScrapedMetrics(String(decoding: answer.body.readableBytesView, as: UTF8.self))
    }

    /// Creates a client that uses only the controllers with these ids. Close the client when you no longer need it.
    nonisolated func client(of ids: [Int]) throws -> LeaseClient {
        var configuration = try ClientConfiguration.load(path: self.clientFile)
        configuration.controllers = ids.map { "127.0.0.1:\(self.ports[$0 - 1])" }
        return try LeaseClient(configuration)
    }

    /// Waits until all running controllers report the same leader, and have applied almost the same log entries (a
    /// difference of less than 16). Returns the leader's id.
    func leader() async throws -> Int {
        let client = try self.client(of: self.running.keys.sorted())
        defer { Task { await client.close() } }
        let deadline = ContinuousClock.now + .seconds(30)
        while true {
            let running = self.running.keys
            let statuses = await client.controllerStatuses().filter { $0.id.map { running.contains(Int($0)) } ?? true }
            let applied = statuses.map { $0.appliedIndex ?? 0 }
            if let leader = statuses.first(where: { $0.role == "leader" })?.id,
                statuses.allSatisfy({ $0.isReachable && $0.leaderID == leader }),
                (applied.max() ?? 0) - (applied.min() ?? 0) < 16
            {
                return Int(leader)
            }
            guard ContinuousClock.now < deadline else {
                let problems = statuses.map { "\($0.address) \($0.problem ?? $0.role)" }.joined(separator: "; ")
                throw BenchmarkError("no leader after 30 s: \(problems); the logs are in \(self.directory)")
            }
            try await Task.sleep(for: .milliseconds(50), clock: .continuous)
        }
    }
}

/// Finds free ports of 127.0.0.1.
private enum LoopbackPorts {
    /// Returns different free ports. They are not reserved, so another program could occupy one of them.
    static func free(_ count: Int) throws -> [Int] {
        var sockets: [Int32] = []
        defer { for socket in sockets { close(socket) } }
        return try (0..<count).map { _ in
            let socket = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
            sockets.append(socket)
            var address = Self.address(port: 0)
            var length = socklen_t(MemoryLayout<sockaddr_in>.size)
            let code = withUnsafeMutablePointer(to: &address) { pointer in
                pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { pointer in
                    bind(socket, pointer, length) == 0 ? getsockname(socket, pointer, &length) : -1
                }
            }
            guard socket >= 0, code == 0 else { throw BenchmarkError("no free port on 127.0.0.1") }
            return Int(UInt16(bigEndian: address.sin_port))
        }
    }

    private static func address(port: Int) -> sockaddr_in {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = UInt16(port).bigEndian
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        return address
    }
}
