import HoldfastHolding
import HoldfastRPC
import HoldfastUtilities
package import HoldfastWire
import NIOCore
import NIOSSL

/// A connection to one controller, on which the client has logged in. It does not reconnect. Thread-safe.
public final class ControllerConnection: Sendable {
    /// The controller's address as `host:port`.
    public let address: String
    /// The controller's version, if it sent one.
    public let serverVersion: String?
    /// Whether `address` can lead to more than one controller, for example because it is the address of a load
    /// balancer.
    let isShared: Bool
    /// False for a controller of release 1.0.0-rc.2 or older, which would take the whole text of a `PrivateInstance`
    /// for another instance.
    private let knowsPrivateInstances: Bool
    private let rpc: RPCClient
    let globalTime: GlobalTimeEstimate
    let loop: ClientLoop
    /// The calls that are queued until the event loop has finished its current work.
    let unsent = Locked<[CombinedCall]>([])
    let urgentCalls = Locked(UrgentCalls())
    /// Passes each response to a lease call to the `ControllerConnector`, which reads the global time and the leader's
    /// address from it.
    private let onResponse: @Sendable (JSONValue, ControllerConnection) -> Void
    /// See `ControllerConnector.repeats`.
    let repeats: Locked<RetryBudget>
    let pinger: Pinger
    /// The calls in progress that wait for an event, such as `Wait` and `Watch`.
    private let polls = Locked<Set<Task<JSONValue, any Error>>>([])
    private let nextCancellation = Locked(ContinuousClock.now)
    private let hasTimedOut = Locked(false)

    private init(
        address: String,
        serverVersion: String?,
        isShared: Bool,
        knowsPrivateInstances: Bool,
        rpc: RPCClient,
        roundTrip: Duration,
        connector: ControllerConnector
    ) {
        self.address = address
        self.serverVersion = serverVersion
        self.isShared = isShared
        self.knowsPrivateInstances = knowsPrivateInstances
        self.rpc = rpc
        self.globalTime = connector.globalTime
        self.loop = connector.loop
        self.onResponse = { [weak connector] in connector?.learn(from: $0, on: $1) }
        self.repeats = connector.repeats
        self.pinger = Pinger(rpc, on: connector.loop, roundTrip: roundTrip) { [hasTimedOut, polls] in
            hasTimedOut.withLock { $0 = true }
            for poll in polls.withLock({ $0 }) { poll.cancel() }
        } onSilenceChanged: { [weak connector] in
            connector?.silenceChanged()
        }
    }

    deinit { self.pinger.stop() }

    /// Connects to a controller and logs in.
    ///
    /// - Parameter ipAddresses: the addresses of the host. By default, they are looked up.
    /// - Throws: `LeaseClientError`, or `CancellationError`.
    static func connect(
        to address: String,
        at ipAddresses: [String]? = nil,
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
                ipAddresses: ipAddresses,
                path: settings.configuration.apiPath,
                tls: settings.tls,
                serverName: settings.trustsOnlyCluster
                    ? "juju-apiserver" : endpoint.host.isIPAddress ? nil : endpoint.host,
                group: connector.loop.eventLoop,
                timeout: .seconds(5)
            )
        } catch {
            try Task.checkCancellation()
            throw LeaseClientError(error)
        }
        do {
            let start = ContinuousClock.now
            let login = try await Self.logIn(rpc, settings.configuration)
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
                knowsPrivateInstances: login[PrivateInstance.loginKey] == true,
                rpc: rpc,
                roundTrip: .now - start,
                connector: connector
            )
            connector.learn(from: login, on: connection)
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
        timeout: Duration = .seconds(30)
    ) async throws -> JSONValue {
        // Keep this object alive until the response arrives, because deallocating it would close the connection.
        defer { withExtendedLifetime(self) {} }
        do {
            let response = try await self.rpc.call(
                facade: facade,
                version: version,
                method: method,
                params: params,
                timeout: timeout
            )
            self.pinger.recordResponse()
            if facade == "Lease" { self.onResponse(response, self) }
            return response
        } catch { throw self.failed(with: error) }
    }

    private func failed(with error: any Error) -> any Error {
        if error is RPCFailure { self.pinger.recordResponse() }
        if (error as? RPCCallError)?.code == .timedOut, !self.pinger.hasResponse(since: .now - Self.responseSlack) {
            let isFirst = self.hasTimedOut.withLock { !exchange(&$0, with: true) }
            if isFirst { for poll in self.polls.withLock({ $0 }) { poll.cancel() } }
        }
        return Self.clientError(error, at: "\(self.address): ")
    }

    /// The client waits for a response this much longer than the time limit that it sends to the controller. So if the
    /// controller reports a time-out, that response still arrives in time.
    static let responseSlack = Duration.seconds(1)

    /// Calls a method of the `Lease` facade once, and passes the response to `completion`.
    ///
    /// - Parameters:
    ///   - wait: the time limit that is sent to the controller for processing the call.
    ///   - mayWait: whether the call can be delayed briefly; see `RPCClient.begin`. If it cannot, the client checks in
    ///     the meantime whether the controller is silent.
    func sendOnce(
        _ method: String,
        _ params: JSONObject,
        wait: Duration,
        mayWait: Bool,
        completion: @escaping @Sendable (Result<JSONValue, any Error>) -> Void
    ) {
        let params = self.knowsPrivateInstances || method != "Revoke" ? params : Self.removingPrivateParts(from: params)
        if !mayWait { self.pinger.callBegan() }
        self.rpc.begin(
            facade: "Lease",
            version: 1,
            method: method,
            params: Self.adding(wait, to: params),
            timeout: wait + Self.responseSlack,
            mayWait: mayWait
        ) { result in
            if !mayWait { self.pinger.callEnded() }
            if case .success(let response) = result {
                self.pinger.recordResponse()
                self.onResponse(response, self)
            }
            completion(result.mapError(self.failed))
        }
    }

    private static func removingPrivateParts(from params: JSONObject) -> JSONObject {
        let items = (params["leases"]?.array ?? []).map { item -> JSONValue in
            var fields = item.object ?? [:]
            fields["instance"] = JSONValue.shownPart(of: item["instance"]?.string)
            return .object(fields)
        }
        return ["leases": .array(items)]
    }

    private static func adding(_ wait: Duration, to params: consuming JSONObject) -> JSONValue {
        // Send only time limits that every method accepts: 1 ms to 60 s.
        params.append("timeout-ms", .int(min(max(wait.wholeMilliseconds, 1), 60_000)))
        return .object(params)
    }

    /// Updates the estimate of the cluster's global time, from which a new operation computes its time limit
    /// (`notAfter`). Sends an empty `Check`, because every response to `Check` contains the global time.
    func updateGlobalTime(wait: Duration) async throws {
        _ = try await self.callLeases("Check", ["leases": []], wait: wait)
    }

    /// Calls a method that waits for an event. If the client changes to another controller in the meantime, the call
    /// fails with a temporary error.
    func poll(_ method: String, _ params: JSONObject, wait: Duration) async throws -> JSONValue {
        let poll = self.loop.task {
            try await self.call(
                facade: "Lease",
                version: 1,
                method: method,
                params: Self.adding(wait, to: params),
                timeout: wait + Self.responseSlack
            )
        }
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

    /// Cancels the `Wait` and `Watch` calls in progress. Does nothing if it has already done so within the last minute.
    ///
    /// The controller stores a cancelled call until the call times out, and limits the number of stored calls per
    /// connection. If a client cancelled its calls at every switch to another controller, it could reach that limit.
    func cancelPolls() {
        let isAllowed = self.nextCancellation.withLock { $0 <= .now }
        guard isAllowed else { return }
        self.nextCancellation.withLock { $0 = .now + .seconds(60) }
        for poll in self.polls.withLock({ $0 }) { poll.cancel() }
    }

    /// Whether the client should keep using this connection. False if the connection is closed, or if a call has timed
    /// out while the controller sent nothing at all. Checking `isOpen` is not enough, because a broken connection can
    /// stay open for minutes.
    var isUsable: Bool { self.isOpen && !self.hasTimedOut.withLock { $0 } }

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
        self.pinger.stop()
        await self.rpc.close()
    }
}
