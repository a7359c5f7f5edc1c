public import CoreMetrics
import HoldfastRPC
import HoldfastUtilities
package import HoldfastWire
public import Logging

/// Claims, extends, reads and watches leases. Thread-safe.
///
/// The client connects to one controller when it is first used. If that controller stops responding or cannot process a
/// call, the client connects to another one and repeats the call. A repeated operation keeps its id, so that it is
/// never applied twice. Call `close()` when you no longer need the client.
///
/// ```swift
/// let client = try LeaseClient(.loadFromEnvironment())
/// try await client.withLease("db", holder: "me", for: .seconds(30)) { lease in
///     try await write(fencedBy: lease.token)
/// }
/// await client.close()
/// ```
public final class LeaseClient: Sendable {
    /// The default time limit of most calls: 5 s.
    public static let defaultTimeout = Duration.seconds(5)

    /// The current configuration.
    public var configuration: ClientConfiguration { self.connector.configuration }
    let connector: ControllerConnector
    let context: HoldingContext
    var monitor: ClientMonitor { self.context.monitor }
    var loop: ClientLoop { self.context.loop }
    /// The number of calls of `watch` in progress.
    let watchCount = Locked(0)
    /// The leases that had another holder during the latest call of `hold`. For these leases, the next call of `hold`
    /// expects another holder again, and joins the queue of candidates at once.
    let contended = Locked<Set<Lease>>([])
    /// The leases whose stored failure count (see `FailureRecord`) is outdated, because the service has since stopped
    /// without a failure. The client revokes such a lease, but the revoke can fail, for example during an outage. So
    /// the client also records the lease here, and ignores its count.
    let outdatedRecords = Locked<Set<Lease>>([])
    /// The failure counts of the contenders that use `Contender.defaultHolder`; see `FailureRecord`.
    let failureCounts = Locked<[Lease: FailureRecord.Count]>([:])

    /// Creates a client without connecting.
    ///
    /// - Parameters:
    ///   - configuration: the controllers and the account.
    ///   - logger: receives a warning when a lease is lost, and an `info` message when the client switches to another
    ///     controller. With `nil`, nothing is logged.
    ///   - metrics: receives the metrics whose names begin with `holdfast_client_`.
    /// - Throws: `LeaseClientError` with the code `configuration`.
    public init(
        _ configuration: ClientConfiguration,
        logger: Logger? = nil,
        metrics: any MetricsFactory = MetricsSystem.factory
    ) throws(LeaseClientError) {
        self.context = HoldingContext(monitor: ClientMonitor(logger: logger, metrics: metrics), loop: .next())
        self.connector = ControllerConnector(
            try ConnectionSettings(configuration),
            monitor: self.context.monitor,
            loop: self.context.loop
        )
    }

    /// Replaces the addresses, the certificate or the account's token while the client is in use.
    ///
    /// Calls in progress and held leases continue. Open connections are kept, unless their address was removed or the
    /// account has changed.
    ///
    /// - Throws: `LeaseClientError` with the code `configuration` if the configuration is not valid or has another
    ///   model. The client then keeps its previous configuration.
    public func update(_ configuration: ClientConfiguration) async throws(LeaseClientError) {
        guard configuration != self.configuration else { return }
        guard configuration.model == self.configuration.model else {
            throw LeaseClientError(.configuration, "the model of a client cannot change: create another client")
        }
        await self.connector.update(try ConnectionSettings(configuration))
    }

    /// Closes the connections. All current and later calls for leases fail. Leases that you have not released expire.
    public func close() async {
        await self.connector.close()
        await self.monitor.flush(on: self.loop)
    }

    /// Begins to connect, so that the first call finds a connection.
    package func beginConnecting() {
        self.loop.start {
            await self.waitForNames()
            _ = try? await self.connector.connection()
        }
    }

    /// Waits until DNS has returned an IP address for at least one controller, or until all look-ups have failed.
    package func waitForNames() async {
        await HostResolver.shared.waitForAny(of: self.configuration.controllers, on: self.loop.eventLoop)
    }

    /// Returns the current connection, or opens one.
    ///
    /// - Throws: `LeaseClientError`, or `CancellationError`.
    public func connection(timeout: Duration = LeaseClient.defaultTimeout) async throws -> ControllerConnection {
        try await self.retrying(until: .now + timeout) { connection, _ in connection }
    }

    /// Calls a method of the controllers' API. If an attempt fails, the client repeats the call, possibly on another
    /// controller. Use this only for calls that can safely be executed twice.
    package func call(
        facade: String,
        version: Int,
        method: String,
        params: JSONValue = [:],
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> JSONValue {
        let deadline = ContinuousClock.now + timeout
        return try await self.retrying(until: deadline) { connection, _ in
            try await connection.call(
                facade: facade,
                version: version,
                method: method,
                params: params,
                timeout: max(deadline - .now, .zero) + ControllerConnection.responseSlack
            )
        }
    }

    /// Calls `attempt` with a connection to a controller, and retries after temporary errors. A retry uses another
    /// controller, unless the current controller is only busy.
    ///
    /// `attempt` also receives its time limit. If there are several controllers, the first attempt gets only a third of
    /// the time, so that the call can succeed although one controller does not answer. No attempt begins within the
    /// time `reserve` before `deadline`.
    ///
    /// - Throws: the error of the last attempt. This happens if the error is not temporary, if `deadline` would pass
    ///   before the next attempt, or if `RetryBudget` allows no more retries. Also throws `CancellationError`.
    package func retrying<Value>(
        until deadline: ContinuousClock.Instant,
        reserving reserve: Duration = .zero,
        _ attempt: (ControllerConnection, Duration) async throws -> Value
    ) async throws -> Value {
        var backoff = ExponentialBackoff(first: .milliseconds(50), longest: .seconds(1))
        while true {
            try Task.checkCancellation()
            var used: ControllerConnection?
            do {
                let connection = try await self.connector.connection()
                used = connection
                let isShortened =
                    backoff.failures == 0 && (connection.isShared || self.configuration.controllers.count > 1)
                return try await attempt(connection, max(deadline - .now, .zero) / (isShortened ? 3 : 1))
            } catch let error as LeaseClientError where error.isTransient {
                if let used, error.needsAnotherController { await self.connector.stopUsing(used) }
                let pause = max(backoff.next(), error.retryAfter ?? .zero)
                // Retry only if enough time is left and the `RetryBudget` allows it. A failed attempt to connect
                // (`used` is nil) does not count against the budget, because connecting costs the controllers little.
                guard ContinuousClock.now + pause < deadline - reserve, used == nil || self.connector.spendRetry()
                else {
                    throw error
                }
                try await self.loop.sleep(for: pause)
            }
        }
    }
}
