import Testing

@testable import HoldfastClient

@Suite("The leases of a session")
struct SessionLeasesTests {
    private let now = ContinuousClock.now
    private let claim = ClaimRequest("db", holder: "a", instance: "i", for: .seconds(30))

    private func granted(token: UInt64) -> HeldLease {
        let status = HeldLease.Status(safeUntil: self.now + .seconds(30), sessionVersion: 0)
        return HeldLease(
            self.claim,
            token: token,
            status,
            grace: .zero,
            context: HoldingContext(monitor: .none, loop: .withoutClient)
        ) { _, _ in true }
    }

    private func answer(_ outcome: LeaseOutcome, _ reason: String? = nil, to request: RevokeRequest) -> LeaseResult {
        LeaseResult("db", outcome, operation: request.operation, reason: reason)
    }

    @Test("a lease can be claimed again only after it was revoked, and only its own tenure is revoked")
    func release() throws {
        var leases = SessionLeases()
        _ = leases.beginClaim(of: "db")
        let held = self.granted(token: 7)
        leases.granted(held)
        #expect(leases.held.count == 1)
        leases.release(held)
        var isAccepted = leases.beginClaim(of: "db")
        #expect(!isAccepted && leases.held.isEmpty)
        let request = try #require(leases.revocations.first)
        #expect(request.token == 7)
        leases.revoked(request, self.answer(.applied, to: request))
        isAccepted = leases.beginClaim(of: "db")
        #expect(isAccepted && leases.revocations.isEmpty)
    }

    @Test("a claim with an unknown outcome is resolved before the lease is revoked")
    func unknownClaim() throws {
        var leases = SessionLeases()
        _ = leases.beginClaim(of: "db")
        leases.abandonClaim(self.claim)
        #expect(leases.unresolvedClaims == [self.claim] && leases.revocations.isEmpty)
        leases.resolved(self.claim)
        let request = try #require(leases.revocations.first)
        leases.revoked(request, self.answer(.never, "not-held", to: request))
        #expect(leases.revocations.isEmpty)
    }

    @Test("a revocation with an unknown outcome is repeated with the same id, so that it ends no later tenure")
    func unknownRevocation() throws {
        var leases = SessionLeases()
        _ = leases.beginClaim(of: "db")
        leases.abandonClaim(self.claim, isUnknown: false)
        let request = try #require(leases.revocations.first)
        leases.revoked(request, self.answer(.unknown, to: request))
        #expect(leases.revocations == [request])
        // Another task has sent the same request, and its answer arrives after the next claim.
        leases.revoked(request, self.answer(.applied, to: request))
        _ = leases.beginClaim(of: "db")
        leases.revoked(request, self.answer(.applied, to: request))
        let isFree = leases.beginClaim(of: "db")
        #expect(!isFree, "the late answer must not end the new claim")
    }

    @Test("a lost lease can be claimed again, and its former user does not revoke the new tenure")
    func lost() throws {
        var leases = SessionLeases()
        let (old, new) = (self.granted(token: 1), self.granted(token: 2))
        leases.granted(old)
        leases.lost(old)
        _ = leases.beginClaim(of: "db")
        leases.granted(new)
        leases.release(old)
        #expect(leases["db"] === new && leases.revocations.isEmpty)
    }
}
