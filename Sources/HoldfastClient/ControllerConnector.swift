import HoldfastHolding
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOCore
import NIOSSL

/// A valid configuration with its TLS settings.
struct ConnectionSettings: Sendable {
    let configuration: ClientConfiguration
    let tls: NIOSSLContext
    let trustsOnlyCluster: Bool

    init(_ configuration: ClientConfiguration) throws(LeaseClientError) {
        try configuration.validate()
        self.configuration = configuration
        self.trustsOnlyCluster = configuration.trustsOnlyCluster
        self.tls = try configuration.makeTLSContext()
    }
}

/// Decides when a client that is connected to a follower should connect to the leader instead. A client that makes few
/// calls stays with its follower, so that the connections remain spread over all controllers.
struct LeaderPreference {
    private var quietRate = TokenBucket(capacity: 10, interval: .milliseconds(100))
    private var nextMove = Uptime.zero

    /// Counts a call that a follower has forwarded, and returns whether the client should now move to the leader.
    mutating func shouldMove(now: Uptime) -> Bool {
        guard !self.quietRate.take(now: now), now >= self.nextMove else { return false }
        self.pause(now: now)
        return true
    }

    /// Keeps the client from moving to the leader for 10 s. Call this when the client stops using a controller, so that
    /// the client does not return to a failing leader at once.
    mutating func pause(now: Uptime) { self.nextMove = now + .seconds(10) }
}

/// Provides a connection to one of the controllers. From the controllers' responses, the connector learns the addresses
/// of the leader and of new members. Thread-safe.
final class ControllerConnector: Sendable {
    let settings: Locked<ConnectionSettings>
    /// The estimate of the cluster's global time. It is updated by responses on all connections.
    let globalTime = GlobalTimeEstimate()
    let loop: ClientLoop
    /// The budget for calls that are repeated because of silence. It is separate from that for failed calls, because
    /// each of these calls can still fail.
    let repeats = Locked(RetryBudget())
    let retries = Locked(RetryBudget())
    /// Whether the latest connection was made through an address that can lead to several controllers, such as that of
    /// a load balancer. Nil before the first connection.
    let hasSharedAddress = Locked<Bool?>(nil)
    private let monitor: ClientMonitor
    private let search: SearchRunner
    private let leaderPreference = Locked(LeaderPreference())
    /// The largest controller id that the client has seen in a response. If a later response contains a larger id, it
    /// means that a controller has joined, so the client must request the members' addresses again.
    private let lastID = Locked<Int64>(0)

    /// A weak reference to the connector, so that the closure of its `SearchRunner` does not form a reference cycle.
    private struct Owner {
        weak var connector: ControllerConnector?
    }

    init(_ settings: ConnectionSettings, monitor: ClientMonitor, loop: ClientLoop) {
        self.loop = loop
        self.settings = Locked(settings)
        self.monitor = monitor
        let owner = Locked(Owner())
        let search = ControllerSearch(addresses: settings.configuration.controllers, seed: .random(in: .min ... .max))
        self.search = SearchRunner(search, on: loop, monitor: monitor) { address, ipAddresses in
            guard let connector = owner.withLock({ $0.connector }) else { throw LeaseClientError.clientClosed }
            return try await ControllerConnection.connect(to: address, at: ipAddresses, connector)
        }
        owner.withLock { $0.connector = self }
    }

    var configuration: ClientConfiguration { self.settings.withLock { $0.configuration } }

    var usableConnection: ControllerConnection? { self.search.usableConnection }

    /// Returns the current connection if it is usable. Otherwise connects to the first controller that answers.
    ///
    /// - Throws: `LeaseClientError`, or `CancellationError`.
    func connection() async throws -> ControllerConnection {
        if let connection = self.usableConnection { return connection }
        // Look up the host names of all controllers now, because DNS may be down later, when the client needs another
        // controller.
        for host in self.configuration.controllers.compactMap({ try? HostAndPort($0).host }) {
            _ = HostResolver.shared.newAnswer(for: host, on: self.loop.eventLoop)
        }
        do { return try await self.search.connection() } catch var error as LeaseClientError
            where [.unauthorized, .notTrusted].contains(error.code) && self.hasSharedAddress.withLock({ $0 }) != nil
        {
            // The controller has rejected the log-in or is not trusted, although an earlier log-in has worked. An
            // operator has probably replaced the account's token or the certificates, so an updated configuration can
            // fix the error.
            error.needsNewConfiguration = true
            error.retryAfter = .seconds(1)
            self.monitor.logInFailed(error)
            throw error
        }
    }

    /// Stops sending new calls through `connection`, and sends them to another controller if there is one; see
    /// `SearchRunner.stopUsing`.
    func stopUsing(_ connection: ControllerConnection) async {
        self.leaderPreference.withLock { $0.pause(now: .sinceBoot()) }
        await self.search.stopUsing(connection)
    }

    /// Call this when a controller has become silent, or has responded after its silence.
    func silenceChanged() {
        self.leaderPreference.withLock { $0.pause(now: .sinceBoot()) }
        self.loop.start { await self.search.checkSilence() }
    }

    /// Uses up one retry of the client's `RetryBudget`. Returns false if none is left.
    func spendRetry() -> Bool { self.retries.withLock { $0.spend(now: .sinceBoot()) } }

    func update(_ settings: ConnectionSettings) async {
        let old = self.settings.withLock { exchange(&$0, with: settings) }.configuration
        let new = settings.configuration
        // If the account's name is unchanged, keep the connections that are already logged in. A new log-in could fail,
        // because the controllers may not accept the account's new token yet.
        await self.search.handle(.configured(new.controllers, keepsConnections: new.account == old.account))
    }

    /// Reads the global time, the largest member id and the leader's address from a response, and acts on them.
    func learn(from response: JSONValue, on connection: ControllerConnection) {
        if let time = response["global-time-ms"]?.int { self.globalTime.update(time) }
        if let id = response["last-id"]?.int { self.found(lastID: id, on: connection) }
        guard let leader = response["leader"]?.string,
            self.leaderPreference.withLock({ $0.shouldMove(now: .sinceBoot()) })
        else { return }
        self.loop.start { await self.search.handle(.prefer(leader)) }
    }

    /// Asks a controller for the addresses of all members, if `lastID` shows that a member was added since the previous
    /// request.
    private func found(lastID: Int64, on connection: ControllerConnection) {
        guard self.lastID.withLock({ exchange(&$0, with: max($0, lastID)) }) < lastID else { return }
        self.loop.start {
            guard let status = try? await connection.call(API.status, NoFields()) else {
                return self.lastID.withLock { $0 = 0 }
            }
            guard self.lastID.withLock({ $0 }) <= lastID else { return }
            await self.search.handle(.members(status.controllers.map(\.address)))
        }
    }

    func close() async { await self.search.close() }

    /// Opens a separate connection to one controller.
    func connect(to address: String) async throws -> ControllerConnection {
        try await ControllerConnection.connect(to: address, self)
    }

    /// Opens a separate connection through `address`. If the address may be that of a load balancer and the handshake
    /// hangs, starts further handshakes, which can reach another controller.
    func connect(through address: String) async throws -> ControllerConnection {
        let configured = self.configuration.controllers
        let mayBeShared = self.hasSharedAddress.withLock { $0 } ?? (configured.count < 3)
        guard mayBeShared, configured.contains(address) else { return try await self.connect(to: address) }
        let search = ControllerSearch(addresses: [address], isShared: true, seed: 0)
        return try await SearchRunner(search, on: self.loop, monitor: .none) {
            try await ControllerConnection.connect(to: $0, at: $1, self)
        }.connection()
    }
}
