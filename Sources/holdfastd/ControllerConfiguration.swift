package import DependencyEngine
package import EngineAgent
import FoundationEssentials
import HoldfastCommandLine
package import HoldfastController
package import HoldfastManifolds
import HoldfastUtilities
import NIOCore

/// The settings of `holdfastd`. docs/cluster/settings.md explains each of them.
package struct ControllerConfiguration: AgentSettings {
    package static let agent = "holdfastd"

    struct Raft: Codable, Equatable {
        @InRange(50...60_000) var electionTimeoutMilliseconds = 400
        @InRange(10...5_000) var heartbeatMilliseconds = 100
        @InRange(16...10_000_000) var snapshotThreshold = 8_192
        @InRange(0...10_000_000) var trailingEntries = 10_000

        /// A short election time-out shortens the default heartbeat too.
        var heartbeat: Duration { .milliseconds(min(self.heartbeatMilliseconds, self.electionTimeoutMilliseconds / 3)) }

        enum CodingKeys: String, CodingKey {
            case electionTimeoutMilliseconds = "election-timeout-ms"
            case heartbeatMilliseconds = "heartbeat-ms"
            case snapshotThreshold = "snapshot-threshold"
            case trailingEntries = "trailing-entries"
        }
    }

    private var data = PathSetting("")
    private var givenListen: HostAndPort?
    private var givenPeerListen: HostAndPort?
    private var addresses: [String] = []
    private var address: String?
    var clusterSecret: PathSetting?
    var metricsListen: HostAndPort?
    var hasPublicMetrics = false
    var monitoredLeases: [MonitoredLease] = []
    private var tlsCertificate: PathSetting?
    private var tlsKey: PathSetting?
    private var tlsNames: [String] = []
    private var trustedProxies: [String] = []
    private var limits = LimitSettings()
    @InRange(0...1_000_000) private var loginBurst = 0
    private var loginInterval = Duration.milliseconds(APILimits().loginIntervalMilliseconds)
    var leaseTransport = LeaseTransportKind.direct
    var faultInjection = false
    @InRange(0...10_000) var faultInjectionAppendMilliseconds = 0
    @InRange(1...65_536) var batchOperations = 4_096
    @InRange(4_096...4_128_768) var batchBytes = 524_288
    var raft = Raft()
    var pluginDirectory: PathSetting?
    var requiresPlugins = false

    private enum CodingKeys: String, CodingKey, CaseIterable {
        case limits, raft, address
        case addresses = "controllers"
        case clusterSecret = "cluster-secret"
        case givenListen = "listen"
        case data = "data-directory"
        case givenPeerListen = "peer-listen"
        case metricsListen = "metrics-listen"
        case hasPublicMetrics = "metrics-public"
        case monitoredLeases = "monitored-leases"
        case tlsCertificate = "tls-certificate"
        case tlsKey = "tls-key"
        case tlsNames = "tls-names"
        case trustedProxies = "trusted-proxies"
        case loginBurst = "agent-ratelimit-max"
        case loginInterval = "agent-ratelimit-rate"
        case leaseTransport = "lease-transport"
        case faultInjection = "fault-injection"
        case faultInjectionAppendMilliseconds = "fault-injection-append-ms"
        case batchOperations = "batch-operations"
        case batchBytes = "batch-bytes"
        case pluginDirectory = "plugin-directory"
        case requiresPlugins = "require-plugins"
    }

    package static let liveKeys = [CodingKeys.tlsCertificate, .tlsKey, .tlsNames, .monitoredLeases].map(\.rawValue)
    package static let restartKeys = CodingKeys.allCases.filter { $0 != .leaseTransport }.map(\.rawValue).filter {
        !Self.liveKeys.contains($0)
    }

    package init() {}

    /// Reads and checks the settings. If `path` is nil, returns example settings.
    package static func load(path: String?) throws(ConfigurationError) -> LoadedSettings<Self> {
        let example = ["HOLDFASTD_DATA_DIRECTORY": ".", "HOLDFASTD_LISTEN": "localhost:17070"]
        return try LoadedSettings(
            agent: Self.agent,
            path: path,
            environment: path == nil ? example : initialEnvironment
        )
    }

    /// Reads and checks the settings as `holdfastd run` does. Without a file, they come only from the environment.
    package static func current(path: String?) throws(ConfigurationError) -> Self {
        try LoadedSettings<Self>(agent: Self.agent, path: path).value
    }

    var dataDirectory: String { self.data.path }
    var engineSocket: String { "\(self.dataDirectory)/engine.socket" }
    var identityFiles: IdentityFiles { IdentityFiles(directory: "\(self.dataDirectory)/identity") }

    /// The controllers from the settings, which a controller without data contacts to create or join a cluster. Their
    /// ids are only positions in this list, and not the ids that the cluster has assigned.
    var controllers: [ClusterController] {
        zip(1..., self.addresses).map { ClusterController(id: $0, addresses: $1[...]) }
    }

    /// This controller's entry in `controllers`, found by the setting `address`, or else by the host name. Nil unless
    /// exactly one entry matches.
    var ownEntry: ClusterController? {
        let name = Self.hostName.prefix { $0 != "." }
        let matches = self.controllers.filter { entry in
            self.address.map { $0 == entry.address }
                ?? (entry.address.prefix { !".:".contains($0) }.lowercased() == name)
        }
        return matches.count == 1 ? matches[0] : nil
    }

    private static let hostName = ProcessInfo.processInfo.hostName.lowercased()

    var listen: HostAndPort {
        self.givenListen ?? Self.allInterfaces(self.ownEntry?.address) ?? HostAndPort(host: "", port: 0)
    }
    var peerListen: HostAndPort? { self.givenPeerListen ?? Self.allInterfaces(self.ownEntry?.peerAddress) }

    private static func allInterfaces(_ address: String?) -> HostAndPort? {
        address.flatMap { try? HostAndPort(host: "::", port: HostAndPort($0).port) }
    }

    package var tls: TLSSettings {
        var tls = TLSSettings()
        (tls.certificate, tls.key, tls.names) = (
            self.tlsCertificate?.path, self.tlsKey?.path, self.tlsNames.compactMap(Self.host)
        )
        return tls
    }

    /// Throws if this release cannot read the data directory, or if the settings for TLS cannot be applied to it.
    package func checkIdentity() throws {
        try self.identityFiles.checkVersion()
        try self.tls.check(for: self.identityFiles)
        if let file = self.clusterSecret, FirstData(directory: self.dataDirectory).isMissing {
            _ = try ClusterSecret(path: file.path)
        }
    }

    package var apiLimits: APILimits {
        var limits = self.limits.values
        (limits.loginBurst, limits.loginIntervalMilliseconds) = (
            self.loginBurst, Int(self.loginInterval / .milliseconds(1))
        )
        limits.server.trustedProxies = self.trustedProxies.compactMap(Self.ipAddress)
        return limits
    }

    package func validate() throws {
        func require(_ condition: Bool, _ problem: String) throws {
            if !condition { throw ConfigurationError(problem) }
        }
        let remedy = "add it, or use the same --config and variables as the controller"
        try require(!self.data.path.isEmpty, #""data-directory" is missing: \#(remedy)"#)
        if self.addresses.isEmpty {
            try require(
                self.address == nil && self.clusterSecret == nil,
                #""address" and "cluster-secret" need "controllers": add it"#
            )
        } else {
            try ClusterDescription.validate(self.controllers, isNew: false)
            try require(self.addresses.count <= 7, #""controllers" must have at most 7 addresses"#)
            try require(
                self.ownEntry != nil,
                #"cannot tell which of the "controllers" is \#(self.address ?? Self.hostName): set "address" to this controller's HOST:PORT in that list"#
            )
        }
        try require(!self.listen.host.isEmpty, #""listen" is missing: \#(remedy)"#)
        let monitored = Set(self.monitoredLeases.map { [$0.lease, $0.namespace, $0.model] })
        try require(
            min(monitored.count, 100) == self.monitoredLeases.count
                && monitored.joined().allSatisfy { (1...512).contains($0.utf8.count) },
            #""monitored-leases" must list at most 100 different leases, as in [{"lease": "db"}]"#
        )
        let addresses = [self.listen, self.peerListen, self.metricsListen].compactMap { $0 }.filter { $0.port != 0 }
        try require(
            Set(addresses).count == addresses.count,
            #""listen", "peer-listen" and "metrics-listen" must be different"#
        )
        try require(
            (self.tlsCertificate == nil) == (self.tlsKey == nil),
            #"specify both "tls-certificate" and "tls-key", or neither"#
        )
        try require(
            self.tls.names.prefix(64).count == self.tlsNames.count,
            #""tls-names" must be a list of at most 64 host names or IP addresses"#
        )
        try require(
            self.apiLimits.server.trustedProxies.prefix(64).count == self.trustedProxies.count,
            #""trusted-proxies" must be a list of at most 64 IP addresses"#
        )
        try require(
            (1...60_000).contains(self.apiLimits.loginIntervalMilliseconds),
            #""agent-ratelimit-rate" must be from 1ms to 60s"#
        )
        try require(
            self.pluginDirectory != nil || !self.requiresPlugins,
            #""require-plugins" needs a "plugin-directory": specify it too"#
        )
        try require(
            self.faultInjectionAppendMilliseconds == 0 || self.faultInjection,
            #""fault-injection-append-ms" needs "fault-injection": true, which is for drills only"#
        )
        try require(
            self.raft.electionTimeoutMilliseconds >= 3 * self.raft.heartbeatMilliseconds
                || self.raft.heartbeatMilliseconds == Raft().heartbeatMilliseconds,
            #""raft.election-timeout-ms" must be at least three times "raft.heartbeat-ms", which is \#(self.raft.heartbeatMilliseconds)"#
        )
    }

    private static func ipAddress(_ text: String) -> String? { try? SocketAddress(ipAddress: text, port: 0).ipAddress }

    private static func host(_ text: String) -> String? {
        text.wholeMatch(of: /[A-Za-z0-9][A-Za-z0-9.\-]{0,252}/) == nil ? Self.ipAddress(text) : text
    }
}

extension MonitoredLease: AgentSettings {}

/// The section `limits`. Its defaults are those of the API server.
private struct LimitSettings: Codable, Equatable {
    private struct Key: CodingKey {
        let stringValue: String
        let intValue: Int? = nil
        let property: any WritableKeyPath<APILimits, Int> & Sendable
        let range: ClosedRange<Int>

        init(_ name: String, _ property: any WritableKeyPath<APILimits, Int> & Sendable, _ range: ClosedRange<Int>) {
            (self.stringValue, self.property, self.range) = (name, property, range)
        }

        init?(stringValue: String) { nil }
        init?(intValue: Int) { nil }
    }

    private static let keys: [Key] = [
        Key("connections", \.server.connections, 1...1_000_000),
        Key("peer-connections", \.peerConnections, 8...10_000),
        Key("anonymous-connections", \.server.anonymousConnections, 1...100_000),
        Key("address-connections", \.server.anonymousConnectionsPerAddress, 1...100_000),
        Key("address-bytes-per-second", \.server.anonymousBytesPerSecond, 16 << 10...1 << 30),
        Key("account-connections", \.accountConnections, 1...1_000_000),
        Key("account-bytes-per-second", \.accountBytesPerSecond, 0...1 << 30),
        Key("account-scan-bytes-per-second", \.accountScanBytesPerSecond, 64 << 10...1 << 30),
        Key("account-memory-bytes", \.accountMemoryBytes, 16 << 20...1 << 40),
        Key("account-waits", \.accountWaits, 1...1_000_000),
        Key("account-leases", \.accountLeases, 1...2_000_000),
        // SQLite stores at most 10^9 bytes in one value. The maximum stays well below that, because a snapshot is one
        // value, and contains the results of operations in addition to the state.
        Key("state-bytes", \.stateBytes, 1 << 20...512 << 20),
        Key("account-pins", \.accountPins, 1...100_000),
    ]

    var values = APILimits()

    init() {}

    init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: Key.self)
        for key in Self.keys {
            self.values[keyPath: key.property] = try container.decode(InRange.self, forKey: key).wrappedValue
        }
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: Key.self)
        for key in Self.keys {
            try container.encode(InRange(wrappedValue: self.values[keyPath: key.property], key.range), forKey: key)
        }
    }
}
