package import APIServerManifold
package import ClusterIdentity
package import EngineAgent
package import EnginePlugins
import FoundationEssentials
package import HoldfastResources
import JSON
package import Logging
import NIOCore
import RPCServer
package import Utilities

/// The settings in the file of `holdfastd run --config`.
package struct ControllerConfiguration: Sendable, Hashable {
    /// The directory in which the controller stores the Raft log and its other files. `load` makes the path absolute.
    package var dataDirectory: String
    /// The address on which the API server listens.
    package var listen: HostAndPort
    /// The address for other controllers. `nil` if they use `listen` too.
    package var peerListen: HostAndPort?
    /// The address for metrics. `nil` if they are served on `listen`.
    package var metricsListen: HostAndPort?
    /// Whether clients can read the metrics without a log-in.
    package var hasPublicMetrics = false
    package var tls = TLSSettings()
    package var limits = APILimits()
    package var logLevel = Logger.Level.info
    /// How followers forward operations to the leader.
    package var leaseTransport = LeaseTransportKind.direct
    /// Allows two ways to cause faults on purpose, for tests and drills only: the command `holdfast engine fail`, and the
    /// setting `faultInjectionAppendMilliseconds`.
    package var faultInjection = false
    /// The minimum duration of each write that adds entries to the Raft log, in milliseconds. It simulates a slow disk,
    /// for drills only.
    package var faultInjectionAppendMilliseconds = 0
    /// The maximum number of operations in one log entry.
    package var batchOperations = 4_096
    /// The maximum total size of the operations in one log entry, in bytes.
    package var batchBytes = 512 << 10
    /// How long a follower waits for a message from the leader before it starts an election. The actual time is
    /// random, between this duration and twice this duration.
    package var electionTimeoutMilliseconds = 400
    /// The interval between the messages that a leader sends to its followers while there are no new log entries.
    package var heartbeatMilliseconds = 50
    /// About how many log entries the controller applies from one snapshot of the leases to the next. The exact number
    /// also depends on the sizes of the entries and of the last snapshot.
    package var snapshotThreshold = 8_192
    /// The maximum number of entries that stay in the log after a snapshot. Followers that are slightly behind can then
    /// receive these entries instead of the whole snapshot.
    package var trailingEntries = 10_000
    /// The absolute path of the directory with plugins. `nil` if no plugins are loaded.
    package var pluginDirectory: String?
    /// Whether the controller refuses to start if a plugin cannot be loaded.
    package var requiresPlugins = false
    /// The settings of the plugins. Each plugin checks its own.
    package var pluginSettings = PluginSettings()

    package init(dataDirectory: String, listen: HostAndPort) {
        self.dataDirectory = dataDirectory
        self.listen = listen
    }
}

// MARK: The file

extension ControllerConfiguration {
    /// The names of all settings, sorted.
    package static var keys: [String] { Setting.all.map(\.name).sorted() }

    /// Reads and checks the file at `path`. Relative paths in the file are relative to the directory that contains the
    /// file.
    package static func load(path: String) throws(ConfigurationError) -> ControllerConfiguration {
        guard let data = FileManager.default.contents(atPath: path) else {
            throw ConfigurationError(
                "cannot read the configuration \(path): check the path, and the permissions of the file and all its directories"
            )
        }
        do {
            let value = try JSONValue.parse(Array(data))
            guard let settings = value.object else { throw ConfigurationError("a configuration must be a JSON object") }
            let parent = URL(filePath: path).standardizedFileURL.deletingLastPathComponent()
            var configuration = try ControllerConfiguration(settings, parent: parent)
            configuration.pluginSettings.file = path
            return configuration
        } catch {
            throw ConfigurationError("\(path): \(error)")
        }
    }

    private init(_ settings: JSONObject, parent: URL) throws(ConfigurationError) {
        self.init(dataDirectory: "", listen: HostAndPort(host: "", port: 0))
        // Add the settings from the objects "raft" and "limits" with a prefix. For example, "heartbeat-ms" becomes
        // "raft.heartbeat-ms".
        let groups = ["raft", "limits"]
        var values = settings.filter { !groups.contains($0.key) }
        for group in groups {
            guard let object = (settings[group] ?? [:]).object else {
                throw ConfigurationError("\"\(group)\" must be an object")
            }
            values += object.map { .init(key: "\(group).\($0.key)", value: $0.value) }
        }
        for member in values {
            guard let setting = Setting.all.first(where: { $0.name == member.key }) else {
                let names = Self.keys.joined(separator: ", ")
                throw ConfigurationError("unknown setting \"\(member.key)\": known settings are \(names)")
            }
            guard setting.read(member.value, &self) else {
                throw ConfigurationError("\"\(setting.name)\" must be \(setting.requirement)")
            }
        }
        for name in ["data-directory", "listen"] where settings[name] == nil {
            throw ConfigurationError("\"\(name)\" is missing")
        }
        guard self.pluginDirectory != nil || !self.requiresPlugins && self.pluginSettings.plugins.isEmpty else {
            throw ConfigurationError("\"plugins\" and \"require-plugins\" need a \"plugin-directory\": specify it too")
        }
        guard self.faultInjectionAppendMilliseconds == 0 || self.faultInjection else {
            throw ConfigurationError(
                "\"fault-injection-append-ms\" needs \"fault-injection\": true, which is for drills only"
            )
        }
        guard self.electionTimeoutMilliseconds >= 3 * self.heartbeatMilliseconds else {
            throw ConfigurationError(
                "\"raft.election-timeout-ms\" must be at least three times \"raft.heartbeat-ms\", which is "
                    + "\(self.heartbeatMilliseconds)"
            )
        }
        let addresses = [self.listen, self.peerListen, self.metricsListen].compactMap { $0 }.filter { $0.port != 0 }
        guard Set(addresses).count == addresses.count else {
            throw ConfigurationError("\"listen\", \"peer-listen\" and \"metrics-listen\" must be different")
        }
        self.dataDirectory = URL(filePath: self.dataDirectory, relativeTo: parent).standardizedFileURL.path
        // Keep the links in the other paths, because a deployment may change them while the controller runs.
        func absolute(_ path: String) -> String { URL(filePath: path, relativeTo: parent).absoluteURL.path }
        self.pluginDirectory = self.pluginDirectory.map(absolute)
        self.tls.certificate = self.tls.certificate.map(absolute)
        self.tls.key = self.tls.key.map(absolute)
        guard (self.tls.certificate == nil) == (self.tls.key == nil) else {
            throw ConfigurationError("specify both \"tls-certificate\" and \"tls-key\", or neither")
        }
    }

    /// Returns a copy of this configuration with those new settings that can take effect while the controller runs. Also
    /// returns the names of the changed settings that need a restart of the controller.
    ///
    /// - Parameter file: the configuration that was read from the file again.
    package func reloaded(from file: ControllerConfiguration) -> (
        configuration: ControllerConfiguration, needsRestart: [String]
    ) {
        var new = self
        new.leaseTransport = file.leaseTransport
        new.logLevel = file.logLevel
        new.tls = file.tls
        new.pluginSettings = file.pluginSettings
        return (new, Setting.all.filter { !$0.isEqual(new, file) }.map(\.name))
    }
}

/// A setting in the configuration file. It maps a name in the file to a property and checks the value.
private struct Setting: Sendable {
    let name: String
    /// Describes the allowed values in error messages. It completes the sentence "the setting must be …".
    let requirement: String
    /// Stores a value from the file. Returns false if the value is not allowed.
    let read: @Sendable (JSONValue, inout ControllerConfiguration) -> Bool
    let isEqual: @Sendable (ControllerConfiguration, ControllerConfiguration) -> Bool

    static let all: [Setting] =
        [
            Setting("data-directory", \.dataDirectory, "the path of a directory", Self.path),
            Setting("listen", \.listen, "an address such as 0.0.0.0:17070") { try? HostAndPort($0.string ?? "") },
            Setting("peer-listen", \.peerListen, "an address such as 0.0.0.0:17170") {
                (try? HostAndPort($0.string ?? "")).map(Optional.some)
            },
            Setting("metrics-listen", \.metricsListen, "an address such as 127.0.0.1:17270") {
                (try? HostAndPort($0.string ?? "")).map(Optional.some)
            },
            Setting("metrics-public", \.hasPublicMetrics, "true or false", \.bool),
            Setting("agent-ratelimit-max", \.limits.loginBurst, 0...1_000_000),
            Setting(
                "agent-ratelimit-rate",
                \.limits.loginIntervalMilliseconds,
                "a duration from 1ms to 60s, such as \"250ms\""
            ) { value in
                guard let match = value.string?.wholeMatch(of: /(\d{1,5})(ms|s)/), let number = Int(match.1) else {
                    return nil
                }
                let milliseconds = match.2 == "s" ? 1_000 * number : number
                return (1...60_000).contains(milliseconds) ? milliseconds : nil
            },
            Setting("log-level", \.logLevel, "one of \(Self.names(Logger.Level.allCases))") {
                Logger.Level(rawValue: $0.string ?? "")
            },
            Setting("lease-transport", \.leaseTransport, "one of \(Self.names(LeaseTransportKind.allCases))") {
                LeaseTransportKind(rawValue: $0.string ?? "")
            },
            Setting("fault-injection", \.faultInjection, "true or false", \.bool),
            Setting("fault-injection-append-ms", \.faultInjectionAppendMilliseconds, 0...10_000),
            Setting("batch-operations", \.batchOperations, 1...65_536),
            Setting("batch-bytes", \.batchBytes, 4_096...(4 << 20) - 65_536),
            Setting("raft.election-timeout-ms", \.electionTimeoutMilliseconds, 50...60_000),
            Setting("raft.heartbeat-ms", \.heartbeatMilliseconds, 10...5_000),
            Setting("raft.snapshot-threshold", \.snapshotThreshold, 16...10_000_000),
            Setting("raft.trailing-entries", \.trailingEntries, 0...10_000_000),
            Setting("plugin-directory", \.pluginDirectory, "the path of a directory") {
                Self.path($0).map(Optional.some)
            },
            Setting("require-plugins", \.requiresPlugins, "true or false", \.bool),
            Setting("plugins", \.pluginSettings.plugins, "an object that contains an object for each plugin") { value in
                guard let plugins = value.object, plugins.allSatisfy({ $0.value.object != nil }) else { return nil }
                return Dictionary(uniqueKeysWithValues: plugins.map { ($0.key, $0.value.serialized) })
            },
        ] + Self.network + Self.limits

    private static let network = [
        Setting("tls-certificate", \.tls.certificate, "the path of a file") { Self.path($0).map(Optional.some) },
        Setting("tls-key", \.tls.key, "the path of a file") { Self.path($0).map(Optional.some) },
        Setting("tls-names", \.tls.names, "a list of at most 64 host names or IP addresses") { value in
            Self.list(value) { $0.wholeMatch(of: /[A-Za-z0-9][A-Za-z0-9.\-]{0,252}/) == nil ? Self.ipAddress($0) : $0 }
        },
        Setting("trusted-proxies", \.limits.server.trustedProxies, "a list of at most 64 IP addresses") {
            Self.list($0, Self.ipAddress)
        },
    ]

    private static let limits = [
        Setting("limits.connections", \.limits.server.connections, 1...1_000_000),
        Setting("limits.peer-connections", \.limits.peerConnections, 8...10_000),
        Setting("limits.anonymous-connections", \.limits.server.anonymousConnections, 1...100_000),
        Setting("limits.address-connections", \.limits.server.anonymousConnectionsPerAddress, 1...100_000),
        Setting("limits.address-bytes-per-second", \.limits.server.anonymousBytesPerSecond, 16 << 10...1 << 30),
        Setting("limits.handshake-timeout-ms", \.limits.server.firstRequestTimeout.wholeMilliseconds, 100...600_000),
        Setting("limits.login-timeout-ms", \.limits.sessions.loginTimeout.wholeMilliseconds, 100...600_000),
        Setting("limits.failed-logins", \.limits.sessions.failedLogins, 1...1_000),
        Setting("limits.anonymous-message-bytes", \.limits.server.anonymousMessageBytes, 1 << 10...1 << 20),
        Setting("limits.http-header-bytes", \.limits.server.requestHeadBytes, 1 << 10...64 << 10),
        Setting("limits.http-body-bytes", \.limits.server.requestBodyBytes, 1 << 10...16 << 10),
        Setting("limits.message-bytes", \.limits.server.messageBytes, 8 << 10...16 << 20),
        Setting("limits.connection-requests", \.limits.server.concurrentRequests, 1...65_536),
        Setting("limits.connection-waits", \.limits.server.concurrentWaits, 1...1_000_000),
        Setting("limits.slow-reader-timeout-ms", \.limits.server.slowReaderTimeout.wholeMilliseconds, 100...600_000),
        Setting("limits.account-connections", \.limits.accountConnections, 1...1_000_000),
        Setting("limits.account-bytes-per-second", \.limits.accountBytesPerSecond, 0...1 << 30),
        Setting("limits.account-scan-bytes-per-second", \.limits.accountScanBytesPerSecond, 64 << 10...1 << 30),
        Setting("limits.account-memory-bytes", \.limits.accountMemoryBytes, 16 << 20...1 << 40),
        Setting("limits.account-waits", \.limits.accountWaits, 1...1_000_000),
        Setting("limits.account-leases", \.limits.accountLeases, 1...2_000_000),
        Setting("limits.users-at-full-rate", \.limits.usersAtFullRate, 1...10_000),
        Setting("limits.account-pins", \.limits.accountPins, 1...100_000),
    ]

    private init<Value: Equatable & SendableMetatype>(
        _ name: String,
        _ property: any WritableKeyPath<ControllerConfiguration, Value> & Sendable,
        _ requirement: String,
        _ convert: @escaping @Sendable (JSONValue) -> Value?
    ) {
        self.name = name
        self.requirement = requirement
        self.read = { value, configuration in
            guard let value = convert(value) else { return false }
            configuration[keyPath: property] = value
            return true
        }
        self.isEqual = { $0[keyPath: property] == $1[keyPath: property] }
    }

    private init(
        _ name: String,
        _ property: any WritableKeyPath<ControllerConfiguration, Int> & Sendable,
        _ range: ClosedRange<Int>
    ) {
        self.init(name, property, "an integer from \(range.lowerBound) to \(range.upperBound)") { value in
            value.int.map { Int($0) }.flatMap { range.contains($0) ? $0 : nil }
        }
    }

    private static func ipAddress(_ text: String) -> String? { try? SocketAddress(ipAddress: text, port: 0).ipAddress }

    private static func list(_ value: JSONValue, _ convert: (String) -> String?) -> [String]? {
        let texts = value.array?.prefix(64).compactMap { $0.string.flatMap(convert) }
        return texts?.count == value.array?.count ? texts : nil
    }

    private static func path(_ value: JSONValue) -> String? { value.string.flatMap { $0.isEmpty ? nil : $0 } }

    private static func names(_ cases: [some RawRepresentable<String>]) -> String {
        cases.map(\.rawValue).joined(separator: ", ")
    }
}
