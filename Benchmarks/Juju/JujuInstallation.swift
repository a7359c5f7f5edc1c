import HoldfastClient
import HoldfastLoadReport
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOPosix
import NIOSSL

/// Simulates the large production installations that Juju's authors have described.
struct JujuInstallation {
    let children: ChildProcesses
    let transport: ClusterSettings.Transport
    /// The numbers of models, applications and units are divided by this value, to get a smaller experiment.
    var divisor = 1

    /// Runs 362 models, 2,184 applications and 6,875 units with default settings, and restarts each controller in turn.
    func rollingRestart() async throws -> String {
        let settings = ClusterSettings(transport: self.transport, isDetached: true, hasDefaultQuotas: true)
        return try await LocalCluster.with(self.children, settings) { cluster in
            let (models, applications) = (362 / self.divisor, 2_184 / self.divisor)
            let admin = try LeaseClient(cluster.configuration)
            try await Self.addModels(models, admin)
            let units = (0..<6_875 / self.divisor).map {
                Unit(
                    model: "m\($0 % applications % models)",
                    application: "app\($0 % applications / models)",
                    number: $0 / applications
                )
            }
            for unit in units {
                _ = try await admin.call(
                    facade: "Account",
                    version: 1,
                    method: "Add",
                    params: [
                        "name": .string(unit.tag), "role": "agent", "token": .string(unit.token),
                        "models": [.string(unit.model)],
                    ]
                )
            }
            let (connected, tls) = (Locked(0), try cluster.configuration.makeTLSContext())
            return try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                for unit in units {
                    group.addTask { try await unit.run(cluster.configuration.controllers, tls, connected) }
                    try await Task.sleep(for: .milliseconds(4))
                }
                try await Self.wait(for: units.count, connected)
                let before = try await Self.tokens(models, admin)
                var seconds: [Int] = []
                for id in 1...3 {
                    let start = ContinuousClock.now
                    await cluster.stopController(id)
                    try await cluster.startController(id)
                    try await Self.wait(for: units.count, connected)
                    _ = try await cluster.leader()
                    seconds.append(Int((.now - start).inSeconds))
                }
                // Wait for one lease duration, so that every lease that was not renewed during the restarts expires.
                try await Task.sleep(for: .seconds(60))
                let changed = before.subtracting(try await Self.tokens(models, admin)).count
                return """
                    \(models) models, \(applications) applications and \(units.count) units, each with its own account and connection: a rolling restart changed \
                    \(changed) of \(before.count) leaders. The three restarts took \(Self.list(seconds)) s, each until all units had \
                    reconnected. The three controllers used \(Self.list(try await Self.memory(cluster))) MB of memory.
                    """
            }
        }
    }

    /// Compares the memory for 200 models of 3,000 leases with that for the same leases in one model.
    func manyModels() async throws -> String {
        let count = 200 / self.divisor
        var memory: [[Int]] = []
        for models in [count, 1] {
            let megabytes = try await LocalCluster.with(self.children, ClusterSettings(transport: self.transport)) {
                cluster in
                let admin = try LeaseClient(cluster.configuration)
                try await Self.addModels(models, admin)
                for first in stride(from: 0, to: 3_000 * count, by: 1_000) {
                    try await admin.claimAll(first..<first + 1_000, in: "m\(first / 3_000 % models)")
                }
                return try await Self.memory(cluster)
            }
            memory.append(megabytes)
        }
        return
            "With \(count) models of 3000 leases each, the three controllers used \(Self.list(memory[0])) MB. "
            + "With the same leases in one model, they used \(Self.list(memory[1])) MB."
    }

    private static func list(_ numbers: [some BinaryInteger]) -> String {
        numbers.dropLast().map { "\($0)" }.joined(separator: ", ") + " and \(numbers.last ?? 0)"
    }

    private static func addModels(_ count: Int, _ admin: LeaseClient) async throws {
        for model in 0..<count {
            _ = try await admin.call(
                facade: "Model",
                version: 1,
                method: "Add",
                params: ["model": .string("m\(model)")]
            )
        }
    }

    private static func memory(_ cluster: LocalCluster) async throws -> [Int] {
        try await cluster.usage().values.map { Int($0.residentBytes) / 1_000_000 }.sorted()
    }

    /// Returns the fencing tokens of the leases in the first `models` models. A lease that changes its holder gets a
    /// new token, so comparing two results shows how many holders have changed.
    private static func tokens(_ models: Int, _ admin: LeaseClient) async throws -> Set<UInt64> {
        var tokens: Set<UInt64> = []
        for model in 0..<models {
            tokens.formUnion(try await admin.list(ListQuery(model: "m\(model)")).leases.compactMap(\.token))
        }
        return tokens
    }

    private static func wait(for count: Int, _ connected: Locked<Int>) async throws {
        for _ in 0..<180 {
            try await Task.sleep(for: .seconds(1))
            if connected.withLock({ $0 }) == count { return }
        }
        throw BenchmarkError("only \(connected.withLock { $0 }) of \(count) units have connected")
    }
}

/// A simulated Juju unit, which is one instance of an application. The unit claims its application's lease for a
/// minute, and renews the claim after 30 s. While another unit holds the lease, this unit waits until the lease is
/// free.
private struct Unit: Sendable {
    let model: String
    let application: String
    let number: Int
    let token = Hexadecimal.random(byteCount: 32)

    var tag: String { "unit-\(self.application)-\(self.number)" }

    func run(_ controllers: [String], _ tls: NIOSSLContext, _ connected: Locked<Int>) async throws {
        while true {
            let address = try HostAndPort(controllers.randomElement() ?? "")
            if let client = try? await RPCClient.connect(
                host: address.host,
                port: address.port,
                path: "/model/\(self.model)/api",
                tls: tls,
                group: MultiThreadedEventLoopGroup.singleton
            ) {
                try? await self.work(client, connected)
                await client.close()
            }
            try await Task.sleep(for: .seconds(Double.random(in: 1...5)))
        }
    }

    private func work(_ client: RPCClient, _ connected: Locked<Int>) async throws {
        _ = try await client.call(
            facade: "Admin",
            version: 3,
            method: "Login",
            params: ["auth-tag": .string(self.tag), "credentials": .string(self.token)]
        )
        connected.withLock { $0 += 1 }
        defer { connected.withLock { $0 -= 1 } }
        async let _ = self.ping(client)
        let claim: JSONValue = [
            "application-tag": .string("application-\(self.application)"), "unit-tag": .string(self.tag),
            "duration": 60,
        ]
        while true {
            let answer = try await client.call(
                facade: "LeadershipService",
                version: 2,
                method: "ClaimLeadership",
                params: ["params": [claim]]
            )
            switch answer["results"]?.array?.first?["error"]?["code"]?.string {
            case nil: for _ in 0..<15 where client.isOpen { try await Task.sleep(for: .seconds(2)) }
            case "leadership claim denied":
                _ = try await client.call(
                    facade: "LeadershipService",
                    version: 2,
                    method: "BlockUntilLeadershipReleased",
                    params: ["Name": .string(self.application)],
                    timeout: .seconds(3_600)
                )
            default: try await Task.sleep(for: .seconds(1))
            }
        }
    }

    private func ping(_ client: RPCClient) async throws {
        while true {
            try await Task.sleep(for: .seconds(60))
            _ = try await client.call(facade: "Pinger", version: 1, method: "Ping")
        }
    }
}

extension LeaseClient {
    /// Claims the leases with these numbers, and repeats the claims that an overloaded cluster has not applied.
    fileprivate func claimAll(_ numbers: Range<Int>, in model: String) async throws {
        var open = numbers.map {
            ClaimRequest(Lease("many-\($0)", model: model), holder: "bench/\($0 % 1_000)/0", for: .seconds(3_600))
        }
        for _ in 0..<200 {
            let results = try await self.claim(open, timeout: .seconds(20))
            open = zip(open, results).filter { $0.1.outcome != .applied }.map { request, result in
                var request = request
                if result.outcome != .unknown { request.operation = OperationID() }
                return request
            }
            if open.isEmpty { return }
            try await Task.sleep(for: .milliseconds(200), clock: .continuous)
        }
        throw BenchmarkError("\(open.count) leases were not granted")
    }
}
