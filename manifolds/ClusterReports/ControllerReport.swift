import DependencyEngine
import HoldfastConsensus
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import HoldfastWire

/// The status that a controller sends to the other controllers every second. A value is `nil` while the worker that
/// measures it is stopped.
struct ControllerReport: Sendable, Codable, Equatable {
    /// A worker that needs an operator's attention.
    struct Problem: Sendable, Codable, Equatable {
        var worker: String
        var state: ManifoldState
        var reason: String
    }

    var version: String
    /// The controller's wall clock, in seconds since 1970.
    var date: Double
    var role = "unknown"
    var term: UInt64?
    var leader: UInt64?
    var leases: Int?
    /// The size of the lease state, in percent of its limit.
    var statePercent: Int?
    /// On the leader, how many committed entries each other controller lacks.
    var lags: [UInt64: UInt64] = [:]
    /// How far the replicated global time is behind, in seconds; see `RaftStatistics.clockLagSeconds`.
    var clockLag: Double?
    /// The raw value of a `NodeHealth`. Later versions may send other values.
    var health: String?
    /// See `ControllerHealth.problem`.
    var problem: String?
    /// The names of the workers in `ControllerHealth.outages`.
    var outages: [String]?
    var isCaughtUp: Bool?
    var isStable: Bool?
    var links: [LinkStatus]?
    /// Why a restored cluster grants nothing yet.
    var closed: Closed?
    var digest: StateDigest?
    var availableBytes: UInt64?
    /// When the certificate expires, in seconds since 1970.
    var certificateExpiry: Double?
    /// Why a plugin was rejected. If several were rejected, this describes the first.
    var rejectedPlugin: String?
    var problems: [Problem] = []
    /// The counts of client operations since the controller started.
    var totals = Activity()

    func link(to id: UInt64) -> LinkStatus? { self.links?.first { $0.id == id } }

    mutating func add(_ raft: RaftStatistics) {
        (self.role, self.term, self.leader) = (raft.status.role.rawValue, raft.status.term, raft.status.leader?.id)
        self.leases = NamespaceKind.allCases.reduce(0) { $0 + Int(raft.heldLeases[$1]) }
        self.statePercent = raft.stateBytes * 100 / max(raft.stateLimitBytes, 1)
        (self.lags, self.clockLag) = (raft.peerLag, raft.clockLagSeconds)
        self.isCaughtUp = raft.status.isCaughtUp
        self.isStable = raft.status.isStable
        (self.health, self.digest) = (raft.status.health.rawValue, raft.digest)
    }

    /// Adds the controller's health to the report. Call this after adding Raft's statistics, because an outage
    /// overrides their value of `isCaughtUp`.
    mutating func add(_ health: ControllerHealth) {
        self.problem = health.problem
        self.outages = health.outages.map(\.worker.rawValue)
        if !health.outages.isEmpty { self.isCaughtUp = false }
    }

    /// Whether this controller could take over the leadership. It must be a follower that has caught up, and none of
    /// the workers that a leader needs may be parked or backing off.
    var couldLead: Bool {
        let needed = EssentialWorker.allCases.filter(\.isLeaderDuty).map(\.rawValue) + ["leader-flag"]
        return self.role == "follower" && self.isCaughtUp == true
            && !self.problems.contains { needed.contains($0.worker) && [.parked, .backingOff].contains($0.state) }
    }

    /// Records the workers that are parked or failing. Workers that wait for an input are left out, because that is
    /// normal: on a follower, the leader's workers always wait.
    mutating func add(_ engine: EngineReport) {
        let failing = engine.manifolds.filter {
            [.parked, .backingOff].contains($0.state) || $0.attempt > 2 && $0.state != .waiting
        }
        self.problems = failing.prefix(20).map {
            let reason = $0.state == .parked ? $0.reason : $0.lastError
            return Problem(worker: $0.name, state: $0.state, reason: String((reason ?? "").prefix(500)))
        }
    }
}

/// Counts of granted and rejected operations, and a histogram of the latency of claims.
struct Activity: Sendable, Codable, Equatable {
    var claims = 0.0
    var extensions = 0.0
    var rejectedClaims = 0.0
    var rejectedExtensions = 0.0
    var rejectedCritical = 0.0
    /// The number of calls that the API server began more than a second late; see `APIStatistics.delayedCalls`. Release
    /// 0.7 does not send it, and `nil` counts as 0.
    var delayedCalls: Double?
    /// The number of claim calls in each bucket of `Distribution.callSeconds`. Missing elements are 0.
    var latencies: [Double] = []

    var showsOverload: Bool {
        self.rejectedClaims + self.rejectedExtensions + self.rejectedCritical + (self.delayedCalls ?? 0) > 0
    }

    mutating func add(_ leases: LeaseStatistics) {
        func rejected(_ kinds: OperationKind...) -> Double { kinds.reduce(0) { $0 + Double(leases[$1, .shed]) } }
        (self.claims, self.extensions) = (Double(leases[.claim, .applied]), Double(leases[.extend, .applied]))
        (self.rejectedClaims, self.rejectedExtensions) = (rejected(.claim), rejected(.extend, .resolve))
        self.rejectedCritical = rejected(.revoke, .pin, .unpin, .account)
    }

    mutating func add(_ api: APIStatistics) {
        self.delayedCalls = Double(api.delayedCalls)
        for times in api.times where ["Claim", "ClaimLeadership"].contains(times.method) {
            self = self.combined(with: Activity(latencies: times.seconds.counts.map { Double($0) }), +)
        }
    }

    func combined(with other: Activity, _ combine: (Double, Double) -> Double) -> Activity {
        let delayedCalls = combine(self.delayedCalls ?? 0, other.delayedCalls ?? 0)
        return Activity(
            claims: combine(self.claims, other.claims),
            extensions: combine(self.extensions, other.extensions),
            rejectedClaims: combine(self.rejectedClaims, other.rejectedClaims),
            rejectedExtensions: combine(self.rejectedExtensions, other.rejectedExtensions),
            rejectedCritical: combine(self.rejectedCritical, other.rejectedCritical),
            delayedCalls: delayedCalls == 0 ? nil : delayedCalls,
            latencies: (0..<max(self.latencies.count, other.latencies.count)).map {
                combine(self.latencies.dropFirst($0).first ?? 0, other.latencies.dropFirst($0).first ?? 0)
            }
        )
    }

    /// Estimates a percentile of the claims' latency in seconds, by linear interpolation within its bucket. `nil`
    /// without claims.
    func latency(percentile: Double) -> Double? {
        let bounds = [0] + Distribution.callSeconds
        var rank = self.latencies.reduce(0, +) * percentile / 100
        guard rank > 0 else { return nil }
        for (count, (low, high)) in zip(self.latencies, zip(bounds, bounds.dropFirst())) {
            if rank <= count { return low + (high - low) * rank / count }
            rank -= count
        }
        return bounds.last
    }
}
