extension HeldLease {
    /// Creates a lease without a cluster, for a test of the code that holds it.
    ///
    /// The lease stays safe until it is released, or until the test calls `lose`, which acts like a forced revoke. Its
    /// duration is 30 s, and its `grace` is 10 s. `lose` can be called from any thread.
    public static func standalone(_ lease: Lease = "test", holder: String = "test", token: UInt64 = 1) -> (
        held: HeldLease, lose: @Sendable () -> Void
    ) {
        let held = HeldLease(
            ClaimRequest(lease, holder: holder, for: .seconds(30)),
            token: token,
            Status(safeUntil: .now + .seconds(365 * 86_400), sessionVersion: 0),
            grace: .seconds(10),
            context: .withoutClient,
            stopExtending: {},
            revoke: { _, _ in true }
        )
        return (held, { held.end(because: "the test has ended it") })
    }

    /// Acts as if an operator or a candidate with a higher priority had requested the lease, for a test of a hand-over.
    ///
    /// `isRevoked` becomes true, and `untilRequested()` returns. Nothing is sent to a cluster.
    public func simulateHandoverRequest() { self.markRevoked() }
}
