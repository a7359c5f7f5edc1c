package import JSON
import NIOCore
import NIOPosix
import NIOSSL
import RPC
import Utilities

/// A connection to one controller, on which the client has logged in. It does not reconnect. Thread-safe.
public final class ControllerConnection: Sendable {
    /// The controller's address as `host:port`.
    public let address: String
    /// The controller's version, if it sent one.
    public let serverVersion: String?
    /// Whether `address` can lead to several controllers, as that of a load balancer does.
    let isShared: Bool
    private let rpc: RPCClient
    private let globalTime: GlobalTimeEstimate
    /// Called with the largest id of a controller, if the members of the cluster have ever changed.
    private let foundLastID: @Sendable (Int64, ControllerConnection) -> Void
    private let pings: Task<Void, Never>
    /// The waits and watches in progress.
    private let polls = Locked<Set<Task<JSONValue, any Error>>>([])
    private let nextCancellation = Locked(ContinuousClock.now)
    private let hasTimedOut = Locked(false)

    private init(
        address: String,
        serverVersion: String?,
        isShared: Bool,
        rpc: RPCClient,
        connector: ControllerConnector
    ) {
        self.address = address
        self.serverVersion = serverVersion
        self.isShared = isShared
        self.rpc = rpc
        self.globalTime = connector.globalTime
        self.foundLastID = { [weak connector] in connector?.found(lastID: $0, on: $1) }
        self.pings = Task { await Self.sendPings(rpc) }
    }

    deinit { self.pings.cancel() }

    /// Connects to a controller and logs in.
    ///
    /// - Throws: `LeaseClientError`, or `CancellationError`.
    fileprivate static func connect(
        to address: String,
        _ connector: ControllerConnector
    ) async throws -> ControllerConnection {
        guard let endpoint = try? HostAndPort(address) else {
            throw LeaseClientError(.configuration, "\"\(address)\" is not host:port")
        }
        let settings = connector.settings.withLock { $0 }
        let rpc: RPCClient
        do {
            rpc = try await RPCClient.connect(
                host: endpoint.host,
                port: endpoint.port,
                path: settings.configuration.apiPath,
                tls: settings.tls,
                serverName: settings.trustsOnlyCluster
                    ? "juju-apiserver" : endpoint.host.isIPAddress ? nil : endpoint.host,
                group: MultiThreadedEventLoopGroup.singleton,
                timeout: .seconds(5)
            )
        } catch {
            try Task.checkCancellation()
            throw LeaseClientError(error)
        }
        do {
            let login = try await Self.logIn(rpc, settings.configuration)
            if let time = login["global-time-ms"]?.int { connector.globalTime.update(time) }
            let version = (login["holdfast-version"] ?? login["server-version"])?.string
            let members = (login["servers"]?.array ?? []).compactMap(\.array?.first).map {
                HostAndPort(host: $0["value"]?.string ?? "", port: Int($0["port"]?.int ?? 0))
            }
            let isShared = !members.contains(endpoint) && members.count > settings.configuration.controllers.count
            connector.hasSharedAddress.withLock { $0 = isShared }
            let connection = ControllerConnection(
                address: address,
                serverVersion: version,
                isShared: isShared,
                rpc: rpc,
                connector: connector
            )
            if let id = login["last-id"]?.int { connector.found(lastID: id, on: connection) }
            return connection
        } catch {
            await rpc.close()
            throw error
        }
    }

    private static func logIn(_ rpc: RPCClient, _ configuration: ClientConfiguration) async throws -> JSONValue {
        let params: JSONValue = [
            "auth-tag": .string(configuration.account), "credentials": .string(configuration.token), "nonce": "",
            "macaroons": [], "brief-results": true,
        ]
        do {
            return try await rpc.call(
                facade: "Admin",
                version: 3,
                method: "Login",
                params: params,
                timeout: .seconds(5)
            )
        } catch let failure as RPCFailure where failure.code == "unauthorized access" {
            throw LeaseClientError(
                .unauthorized,
                "the login as \(configuration.account) failed (\(failure.message)): check the account and the token in the"
                    + " configuration",
                protocolCode: failure.code,
                cause: failure
            )
        } catch {
            throw Self.clientError(error)
        }
    }

    /// Calls a method of the controller's API. A facade is a group of methods, such as `Lease`.
    ///
    /// - Throws: `LeaseClientError`, or `CancellationError`. After a `CancellationError`, or an error with the code
    ///   `unreachable` or `timedOut`, the controller may still have executed the call.
    package func call(
        facade: String,
        version: Int,
        method: String,
        params: JSONValue = [:],
        timeout: Duration = .seconds(30),
        mayWait: Bool = false
    ) async throws -> JSONValue {
        // Releasing the connection would close it.
        defer { withExtendedLifetime(self) {} }
        do {
            let response = try await self.rpc.call(
                facade: facade,
                version: version,
                method: method,
                params: params,
                timeout: timeout,
                mayWait: mayWait
            )
            if facade == "Lease", let time = response["global-time-ms"]?.int { self.globalTime.update(time) }
            if facade == "Lease", let id = response["last-id"]?.int { self.foundLastID(id, self) }
            return response
        } catch {
            if (error as? RPCCallError)?.code == .timedOut { self.hasTimedOut.withLock { $0 = true } }
            throw Self.clientError(error, at: "\(self.address): ")
        }
    }

    /// The client waits for a response this much longer than the time limit of the call. So it still receives the
    /// response if the controller reports a time-out.
    static let responseSlack = Duration.seconds(1)

    /// Calls a method of the `Lease` facade.
    ///
    /// - Parameters:
    ///   - wait: the time limit that is sent to the controller, for processing the call or for waiting for an event.
    ///   - mayWait: see `RPCClient.call`.
    func callLeases(_ method: String, _ params: JSONObject, wait: Duration, mayWait: Bool = false) async throws
        -> JSONValue
    {
        var params = params
        // Send only time limits that every method accepts: 1 ms to 60 s.
        params.append("timeout-ms", .int(min(max(wait.clampedMilliseconds, 1), 60_000)))
        return try await self.call(
            facade: "Lease",
            version: 1,
            method: method,
            params: .object(params),
            timeout: wait + Self.responseSlack,
            mayWait: mayWait
        )
    }

    /// Calls a method that waits for an event. If the client changes to another controller in the meantime, the call fails
    /// with a temporary error.
    func poll(_ method: String, _ params: JSONObject, wait: Duration) async throws -> JSONValue {
        let poll = Task { try await self.callLeases(method, params, wait: wait) }
        self.polls.withLock { _ = $0.insert(poll) }
        defer { self.polls.withLock { _ = $0.remove(poll) } }
        do {
            return try await withTaskCancellationHandler {
                try await poll.value
            } onCancel: {
                poll.cancel()
            }
        } catch is CancellationError where !Task.isCancelled {
            throw LeaseClientError(.unreachable, "\(self.address) is no longer used")
        }
    }

    /// Cancels the waits and watches, but at most once a minute. The controller stores cancelled ones until their time limit, so
    /// frequent changes of the controller would otherwise use up the limit of the connection.
    fileprivate func cancelPolls() {
        let isAllowed = self.nextCancellation.withLock { $0 <= .now }
        guard isAllowed else { return }
        self.nextCancellation.withLock { $0 = .now + .seconds(60) }
        for poll in self.polls.withLock({ $0 }) { poll.cancel() }
    }

    /// Whether the connection is open and has answered all calls. A broken connection can stay open for minutes.
    fileprivate var isUsable: Bool { self.isOpen && !self.hasTimedOut.withLock { $0 } }

    private static func clientError(_ error: any Error, at address: String = "") -> any Error {
        switch error {
        case let failure as RPCFailure: return LeaseClientError(failure)
        case let error as RPCCallError:
            let isTimeout = if case .timedOut = error.code { true } else { false }
            return LeaseClientError(isTimeout ? .timedOut : .unreachable, address + error.message, cause: error)
        default: return error
        }
    }

    /// Whether the connection is open at this moment.
    public var isOpen: Bool { self.rpc.isOpen }

    /// Closes the connection. Calls in progress fail.
    public func close() async {
        self.pings.cancel()
        await self.rpc.close()
    }

    /// Sends a ping every minute, and closes the connection if there is no answer within 30 s. Controllers disconnect
    /// clients that send no pings, unless the account belongs to a user, such as `user-admin`.
    private static func sendPings(_ rpc: RPCClient) async {
        while rpc.isOpen {
            do {
                try await Task.sleep(for: .seconds(60), clock: .continuous)
                _ = try await rpc.call(facade: "Pinger", version: 1, method: "Ping", timeout: .seconds(30))
            } catch {
                break
            }
        }
        await rpc.close()
    }
}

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

/// Provides a connection to one of the controllers, and opens a new one after the connection was lost.
actor ControllerConnector {
    fileprivate nonisolated let settings: Locked<ConnectionSettings>
    /// The estimate of the cluster's global time. It is updated by responses on all connections.
    nonisolated let globalTime = GlobalTimeEstimate()
    private let monitor: ClientMonitor
    /// The controllers' addresses, in the order in which the client tries them. The first one is in use.
    private var addresses: [String]
    /// The connections by address. They stay open when the client changes the controller, so that an overload does not
    /// cause many TLS handshakes.
    private var connections: [String: ControllerConnection] = [:]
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

    init(_ settings: ConnectionSettings, monitor: ClientMonitor) {
        self.settings = Locked(settings)
        self.monitor = monitor
        self.addresses = settings.configuration.controllers.shuffled()
    }

    nonisolated var configuration: ClientConfiguration { self.settings.withLock { $0.configuration } }

    private var current: ControllerConnection? { self.connections[self.addresses[0]] }

    /// Returns the current connection if it is usable. Otherwise connects to the first controller that answers.
    ///
    /// - Throws: `LeaseClientError`, or `CancellationError`.
    func connection() async throws -> ControllerConnection {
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

    /// Asks a controller for the addresses of all members, if one was added since the last time.
    fileprivate nonisolated func found(lastID: Int64, on connection: ControllerConnection) {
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

    /// Tries to connect to the controllers in the given order, and returns the first connection that succeeds. The next
    /// attempt starts when one has failed, and also 500 ms after the start of the previous one. So several attempts can
    /// be in progress at the same time. If an address may be shared, a slow attempt is followed by further ones at the same address.
    private nonisolated func findController(_ addresses: [String], known: [String: ControllerConnection]) async throws
        -> ControllerConnection
    {
        typealias Attempt = Result<ControllerConnection, any Error>
        return try await withTaskGroup(of: Attempt?.self) { attempts -> Attempt in
            // When there is a connection, cancel the other attempts. If one of them still succeeds, its connection is
            // released, which closes it.
            defer { attempts.cancelAll() }
            let isShared = self.hasSharedAddress.withLock { $0 }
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
