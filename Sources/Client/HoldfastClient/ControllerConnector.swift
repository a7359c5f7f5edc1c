import JSON
import NIOCore
import NIOSSL
import RPC
import Utilities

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

/// Decides when a client moves from a follower to the leader. Clients that make few calls stay, so that
/// connections remain spread over the controllers.
struct LeaderPreference {
    private var quietRate = TokenBucket(capacity: 10, interval: .milliseconds(100))
    private var nextMove = Uptime.zero

    /// Counts a call that a follower has forwarded.
    mutating func shouldMove(now: Uptime) -> Bool {
        guard !self.quietRate.take(now: now), now >= self.nextMove else { return false }
        self.pause(now: now)
        return true
    }

    /// Call this when the client leaves a controller, so that it does not return to a failing leader at once.
    mutating func pause(now: Uptime) { self.nextMove = now + .seconds(10) }
}

/// Provides a connection to one of the controllers, and opens a new one after the connection was lost.
actor ControllerConnector {
    nonisolated let settings: Locked<ConnectionSettings>
    /// The estimate of the cluster's global time. It is updated by responses on all connections.
    nonisolated let globalTime = GlobalTimeEstimate()
    nonisolated let eventLoop: any EventLoop
    private let monitor: ClientMonitor
    /// A copy of `current` that any thread can read.
    private nonisolated let published = Locked<ControllerConnection?>(nil)
    private nonisolated let leaderPreference = Locked(LeaderPreference())
    /// The controllers' addresses, in the order in which the client tries them. The first one is in use.
    private var addresses: [String] { didSet { self.publish() } }
    /// The connections by address. They stay open when the client changes the controller, so that an overload does not
    /// cause many TLS handshakes.
    private var connections: [String: ControllerConnection] = [:] { didSet { self.publish() } }
    /// The attempt to find a controller, if one is in progress. Concurrent callers share it.
    private var search: Task<Void, any Error>?
    private var isClosed = false
    /// `ControllerConnection.isShared` of the latest connection. Nil before the first one.
    nonisolated let hasSharedAddress = Locked<Bool?>(nil)
    /// Limits how often a working connection to a shared address is replaced.
    private var replacements = TokenBucket(capacity: 4, interval: .seconds(2))
    /// The addresses that the cluster has reported after a change of its members. They are used in addition to the configured ones.
    private var memberAddresses: [String] = []
    /// The largest id of a controller that the client has asked the cluster about.
    private nonisolated let lastID = Locked<Int64>(0)

    init(_ settings: ConnectionSettings, monitor: ClientMonitor, eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
        self.settings = Locked(settings)
        self.monitor = monitor
        self.addresses = settings.configuration.controllers.shuffled()
    }

    nonisolated var configuration: ClientConfiguration { self.settings.withLock { $0.configuration } }

    private var current: ControllerConnection? { self.addresses.first.flatMap { self.connections[$0] } }

    private func publish() { _ = self.published.withLock { [current] in exchange(&$0, with: current) } }

    nonisolated var usableConnection: ControllerConnection? {
        self.published.withLock { $0 }.flatMap { $0.isUsable ? $0 : nil }
    }

    /// Returns the current connection if it is usable. Otherwise connects to the first controller that answers.
    ///
    /// - Throws: `LeaseClientError`, or `CancellationError`.
    nonisolated func connection() async throws -> ControllerConnection {
        if let connection = self.usableConnection { return connection }
        return try await self.reconnect()
    }

    private func reconnect() async throws -> ControllerConnection {
        guard !self.isClosed else { throw LeaseClientError(.closed, "the client is closed") }
        if let current = self.current {
            if current.isUsable { return current }
            self.stopUsing(current)
            self.connections[current.address] = nil
            current.cancelPolls()
            return try await self.connection()
        }
        let search = self.search ?? Task { try await self.connectToAny() }
        self.search = search
        // `update` and `close` cancel the search.
        do { try await search.value } catch { if !search.isCancelled { throw error } }
        if let current = self.current { return current }
        return try await self.connection()
    }

    private func connectToAny() async throws {
        defer { if !Task.isCancelled { self.search = nil } }
        // Learn the addresses of all names now, because DNS may be down when another controller is needed.
        Task { [addresses] in await HostResolver.shared.waitForAny(of: addresses) }
        let connection: ControllerConnection
        do { connection = try await self.findController(self.addresses, known: self.connections) } catch {
            // Clients behind a load balancer often cannot reach the members directly, so they try them last.
            let members = self.memberAddresses.filter { !self.addresses.contains($0) }
            guard let member = try? await self.findController(members, known: [:]) else { throw error }
            connection = member
        }
        try Task.checkCancellation()
        self.connections[connection.address] = connection
        // The members may have changed during the search.
        if !self.addresses.contains(connection.address) { self.addresses.append(connection.address) }
        while self.addresses[0] != connection.address { self.addresses.append(self.addresses.removeFirst()) }
    }

    /// Uses the next controller for new calls, if `connection` is in use and there is another controller. Calls in progress
    /// continue, except for waits and watches.
    func stopUsing(_ connection: ControllerConnection) {
        guard self.current === connection else { return }
        self.leaderPreference.withLock { $0.pause(now: .sinceBoot()) }
        // A new connection to a shared address can reach another controller.
        let isReplaced = connection.isShared && self.replacements.take(now: .sinceBoot())
        guard isReplaced || self.addresses.count > 1 else { return }
        if isReplaced { self.connections[connection.address] = nil }
        self.addresses.append(self.addresses.removeFirst())
        if self.current?.isUsable == false { self.connections[self.addresses[0]] = nil }
        connection.cancelPolls()
        self.monitor.stoppedUsing(connection.address)
    }

    func update(_ settings: ConnectionSettings) {
        let (old, new) = (self.configuration, settings.configuration)
        self.settings.withLock { $0 = settings }
        self.search.take()?.cancel()
        // Keep the connections if possible, because the controllers may not accept a new token yet. The other connections close
        // when their last call has ended.
        self.updateAddresses(keepingConnections: new.account == old.account)
    }

    private func updateAddresses(keepingConnections: Bool) {
        let all = Set(
            self.configuration.controllers + (self.hasSharedAddress.withLock { $0 } == true ? [] : self.memberAddresses)
        )
        for address in self.connections.keys where !all.contains(address) || !keepingConnections {
            self.connections.removeValue(forKey: address)?.cancelPolls()
        }
        self.addresses = self.addresses.filter(all.contains) + all.subtracting(self.addresses).shuffled()
    }

    /// Uses what a response says about the cluster.
    nonisolated func learn(from response: JSONValue, on connection: ControllerConnection) {
        if let time = response["global-time-ms"]?.int { self.globalTime.update(time) }
        if let id = response["last-id"]?.int { self.found(lastID: id, on: connection) }
        guard let leader = response["leader"]?.string,
            self.leaderPreference.withLock({ $0.shouldMove(now: .sinceBoot()) })
        else { return }
        Task { try? await self.move(to: leader, from: connection) }
    }

    /// Connects to the leader while calls continue at the follower. The follower is the first choice if the leader fails.
    private func move(to leader: String, from follower: ControllerConnection) async throws {
        guard !follower.isShared, self.addresses.contains(leader) else { return }
        var connection = self.connections[leader]
        if connection?.isUsable != true { connection = try await self.connect(to: leader) }
        // A connection that has not been used for a while can be broken.
        _ = try await connection?.call(facade: "Pinger", version: 1, method: "Ping", timeout: .seconds(1))
        guard self.current === follower, self.addresses.contains(leader) else { return }
        self.connections[leader] = connection
        self.addresses = [leader] + self.addresses.filter { $0 != leader }
        follower.cancelPolls()
    }

    /// Asks a controller for the addresses of all members, if one was added since the last time.
    private nonisolated func found(lastID: Int64, on connection: ControllerConnection) {
        guard self.lastID.withLock({ exchange(&$0, with: max($0, lastID)) }) < lastID else { return }
        Task {
            guard let status = try? await connection.call(facade: "Cluster", version: 1, method: "Status") else {
                return self.lastID.withLock { $0 = 0 }
            }
            await self.use(
                members: status["controllers"]?.array?.compactMap { $0["address"]?.string } ?? [],
                lastID: lastID
            )
        }
    }

    private func use(members: [String], lastID: Int64) {
        guard self.lastID.withLock({ $0 }) <= lastID else { return }
        self.memberAddresses = members
        self.updateAddresses(keepingConnections: true)
    }

    func close() async {
        self.isClosed = true
        self.search.take()?.cancel()
        await withDiscardingTaskGroup { group in
            for connection in exchange(&self.connections, with: [:]).values {
                group.addTask { await connection.close() }
            }
        }
    }

    /// Opens a separate connection to one controller.
    nonisolated func connect(to address: String) async throws -> ControllerConnection {
        try await ControllerConnection.connect(to: address, self)
    }

    /// Opens a separate connection. If the address can be that of a load balancer, a hung controller behind it is skipped.
    nonisolated func connect(through address: String) async throws -> ControllerConnection {
        let configured = self.configuration.controllers
        let mayBeShared = self.hasSharedAddress.withLock { $0 } ?? (configured.count < 3)
        guard mayBeShared, configured.contains(address) else { return try await self.connect(to: address) }
        return try await self.findController([address], known: [:], assumingShared: true)
    }

    /// Tries to connect to the controllers in the given order, and returns the first connection that succeeds. The next
    /// attempt starts when one has failed, and also 500 ms after the start of the previous one. So several attempts can
    /// be in progress at the same time. If an address may be shared, a slow attempt is followed by further ones at the same address.
    private nonisolated func findController(
        _ addresses: [String],
        known: [String: ControllerConnection],
        assumingShared: Bool = false
    ) async throws
        -> ControllerConnection
    {
        typealias Attempt = Result<ControllerConnection, any Error>
        return try await withTaskGroup(of: Attempt?.self) { attempts -> Attempt in
            // When there is a connection, cancel the other attempts. If one of them still succeeds, its connection is
            // released, which closes it.
            defer { attempts.cancelAll() }
            let isShared = assumingShared ? true : self.hasSharedAddress.withLock { $0 }
            let (repeats, repeatDelay): (Int, Duration) =
                isShared == true
                ? (5, .milliseconds(250)) : (isShared == nil && addresses.count == 1 ? 1 : 0, .seconds(2))
            var (started, errors) = (0, [any Error]())
            func startNext() {
                guard !addresses.isEmpty, started < addresses.count + repeats else { return }
                let address = addresses[started % addresses.count]
                started += 1
                let delay = started < addresses.count ? .milliseconds(500) : repeatDelay
                attempts.addTask {
                    if let connection = known[address], connection.isUsable { return .success(connection) }
                    do { return .success(try await self.connect(to: address)) } catch { return .failure(error) }
                }
                attempts.addTask {
                    try? await Task.sleep(for: delay, clock: .continuous)
                    return nil
                }
            }
            startNext()
            for await result in attempts {
                switch result {
                case .success(let connection): return .success(connection)
                case .failure(let error): errors.append(error)
                case nil: break
                }
                if errors.count == started, started >= addresses.count { break }
                startNext()
            }
            return .failure(Self.mostUseful(errors))
        }.get()
    }

    /// Chooses the error to throw when all attempts have failed. An error that the user can fix is preferred.
    private static func mostUseful(_ errors: [any Error]) -> any Error {
        let errors = errors.compactMap { $0 as? LeaseClientError }
        if let error = errors.first(where: { !$0.isTransient && $0.code != .notTrusted }) { return error }
        guard let error = errors.first(where: \.isTransient) ?? errors.first else { return CancellationError() }
        guard error.isTransient, errors.count > 1 else { return error }
        let problems = Set(errors.map(\.message)).sorted().joined(separator: "; ")
        return LeaseClientError(.unreachable, "no controller answers: \(problems)", cause: error)
    }
}
