package import HoldfastHolding
import HoldfastUtilities
import HoldfastWire

/// One attempt to get, keep or release a lease.
package enum HoldingRequest: Sendable {
    case claim(ClaimRequest)
    case extend(ClaimRequest)
    case revoke(RevokeRequest)
}

/// A request that waits until `event` happens to the lease that `claim` names.
package struct WaitRequest: Sendable {
    package let event: LeaseHolding.Wait
    package let claim: ClaimRequest
    /// Whether the wait also ends when an operator or a candidate requests the lease, while the holder still has it.
    package let orRevoking: Bool
    package var timeout = Duration.seconds(60)
    /// If this is set, the wait fails when the controller has answered nothing for this long.
    var longestSilence: Duration?
}

/// Sends operations to the cluster, without retrying them.
package protocol OperationSender: Sendable {
    /// Sends one operation, and calls `completion` once, on any thread. `completion` receives an error only if the
    /// operation was not applied.
    func send(
        _ request: HoldingRequest,
        timeout: Duration,
        completion: @escaping @Sendable (Result<LeaseResult, any Error>) -> Void
    )
}

/// The operations that are needed to hold one lease. `ControllerOperations` sends them to a controller. For its own
/// plugins, a controller performs the operations directly, without a connection.
package protocol HoldingOperations: Sendable {
    /// Returns a sender that can send `request` at once. Returns nil if there is none, and the caller must then call
    /// `makeSender`.
    func readySender(for request: HoldingRequest) -> (any OperationSender)?
    func makeSender(for request: HoldingRequest, timeout: Duration) async throws -> any OperationSender
    /// Ensures that a claim is not applied after this call has returned. Throws if the cluster has not confirmed this.
    func resolve(_ claim: ClaimRequest, timeout: Duration) async throws
    /// Waits for the event in `request`. Returns false if the event has not happened before the request's time-out.
    func wait(for request: WaitRequest) async throws -> Bool
    /// Stops using the controller that has received the latest operation.
    func useAnotherController() async
}

extension HoldingOperations {
    /// Claims a lease and extends it until it is released, without log lines and metrics; see `LeaseClient.hold`. This
    /// method never calls `resolve` to withdraw a claim. All its claims request only a short duration, so a claim that
    /// the cluster applies late blocks the lease only briefly.
    package func hold(
        _ lease: Lease,
        as contender: Contender,
        waiting: Duration?,
        onWait: @escaping @Sendable (WaitReason) -> Void = { _ in }
    ) async throws -> HeldLease {
        var terms = contender.terms
        terms.claimsDirectly = false
        // These operations do not pass through the API, which would remove the private part.
        var claim = try contender.claim(of: lease)
        claim.instance = claim.instance.map(PrivateInstance.shownPart(of:))
        return try await HoldingRunner(
            claim,
            terms,
            waiting: waiting,
            self,
            .withoutClient,
            onWait: onWait
        )
        .hold()
    }
}

/// The state that all leases of one client share.
struct HoldingContext: Sendable {
    /// The context for leases that are held without a `LeaseClient`, for example by the plugins of a controller.
    static let withoutClient = HoldingContext(monitor: .none, loop: ClientLoop())

    let monitor: ClientMonitor
    /// The thread that extends the leases and serves the connections.
    let loop: ClientLoop
    /// The zero point of the client's times. `latency` and each `LeaseHolding` store their times as durations since
    /// this instant.
    let start = ContinuousClock.now
    let latency = Locked(LatencyEstimate())
    let claims = Locked(ClaimQueue<HoldingRunner>())
}

/// Sends each operation to the controller that the client uses at that time.
struct ControllerOperations: HoldingOperations {
    let client: LeaseClient
    private let latest = Locked<ControllerConnection?>(nil)

    func readySender(for request: HoldingRequest) -> (any OperationSender)? {
        guard let connection = self.client.connector.usableConnection, !self.needsGlobalTime(request) else {
            return nil
        }
        self.latest.withLock { $0 = connection }
        return connection
    }

    func makeSender(for request: HoldingRequest, timeout: Duration) async throws -> any OperationSender {
        let connection = try await self.connection()
        if self.needsGlobalTime(request) { try await connection.updateGlobalTime(wait: timeout) }
        return connection
    }

    private func needsGlobalTime(_ request: HoldingRequest) -> Bool {
        let operation =
            switch request {
            case .claim(let request), .extend(let request): request.operation
            case .revoke(let request): request.operation
            }
        return !operation.isLimitChosen && self.client.connector.globalTime.isOutdated()
    }

    private func connection() async throws -> ControllerConnection {
        let connection = try await self.client.connector.connection()
        self.latest.withLock { $0 = connection }
        return connection
    }

    func resolve(_ claim: ClaimRequest, timeout: Duration) async throws {
        guard claim.operation.sentLimit != nil else { return }
        _ = try await self.connection()
        let result = try await self.client.resolve([(claim.lease, claim.operation)], timeout: timeout)[0]
        guard result.isFinal else { throw LeaseClientError(.timedOut, result.explanation) }
    }

    func wait(for request: WaitRequest) async throws -> Bool {
        let claim = request.claim
        let expected =
            switch request.event {
            case .granted: CheckRequest(claim.lease, holder: claim.holder, instance: claim.instance)
            case .changed(let number): CheckRequest(claim.lease, token: number)
            }
        return try await self.client.wait(
            for: expected,
            orRevoking: request.orRevoking,
            timeout: request.timeout,
            longestSilence: request.longestSilence
        )
    }

    func useAnotherController() async {
        if let connection = self.latest.withLock({ $0.take() }) {
            await self.client.connector.stopUsing(connection)
        }
    }
}
