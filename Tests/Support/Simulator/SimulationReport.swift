package import HoldfastConsensus

/// The settings of a simulation. Two runs with the same settings and the same version of the code are identical.
package struct SimulationOptions: Sendable {
    package var seed: UInt64
    /// The number of controllers: 1, 3 or 5. If nil, the simulation chooses it at random.
    package var controllers: Int?
    /// The length of the run in virtual time. This includes the last part of the run, in which there are no faults and
    /// the cluster must recover.
    package var virtualSeconds: Int
    /// The active workarounds for bugs in libraft. Tests switch off one of them to show which fault it prevents.
    package var workarounds: LibraftWorkarounds
    package var sabotage: Sabotage?
    /// Whether to run without random faults.
    package var isCalm: Bool
    /// Whether the run also has programs that use the client library; see `SimulatedProgram`.
    package var runsPrograms: Bool
    /// Whether an operator adds and removes controllers, and replaces those that lose their disks.
    package var changesMembers = false
    /// The extra disk and network delays with which the run begins. If `isCalm` is true, they last until the clients
    /// stop.
    package var slowness = Slowness()

    package init(
        seed: UInt64,
        controllers: Int? = nil,
        virtualSeconds: Int = 60,
        workarounds: LibraftWorkarounds = .all,
        sabotage: Sabotage? = nil,
        isCalm: Bool = false,
        runsPrograms: Bool = false
    ) {
        self.seed = seed
        self.controllers = controllers
        self.virtualSeconds = virtualSeconds
        self.workarounds = workarounds
        self.sabotage = sabotage
        self.isCalm = isCalm
        self.runsPrograms = runsPrograms
    }
}

/// A bug that the simulation adds on purpose, to show that the checks detect it.
package enum Sabotage: String, CaseIterable, Sendable {
    /// When a controller crashes, its disk loses its vote in the current term.
    case forgetVote = "forget-vote"
    /// A controller starts although its log has lost entries.
    case ignoreDamage = "ignore-damage"
    /// Each write is reported as finished as soon as it is queued.
    case reportEarly = "report-early"
    /// The clock from which a leader computes global time runs 20 % too fast.
    case hastyClock = "hasty-clock"
    /// Clients count the duration of a lease from the time at which the reply arrives. Correct clients count it from
    /// the time at which they first sent the request.
    case carelessHolder = "careless-holder"
    /// Clients ignore a new version of their session, which signals that the session has lost a lease. So they keep
    /// using leases that they no longer hold.
    case ignoreSessionVersion = "ignore-session-version"
    /// The lease state does not store the results of operations. So if a client repeats an operation, the operation is
    /// applied again.
    case forgetResults = "forget-results"
    /// The lease state grants every claim, even if another client holds the lease.
    case grantHeld = "grant-held"
    /// Pinned leases expire.
    case expirePinned = "expire-pinned"
    /// A `resolve` asks whether an earlier operation was applied. With this fault, the answer is about a different
    /// operation.
    case resolveOther = "resolve-other"
    /// A leader reports operations as not applied although their outcome is unknown.
    case hurriedNever = "hurried-never"
    /// The lease state ignores `LeaseBatch.durationPercent`, so leases do not get longer during an overload.
    case ignoreDurationPercent = "ignore-stretch"
    /// When the random faults have ended, leaders advance global time by only 1 ms with each entry.
    case laggingClock = "lagging-clock"
    /// When the random faults have ended, leaders reject all proposals, as they do during a transfer.
    case failingProposals = "failing-proposals"
    /// Programs claim without an instance id, which would distinguish two processes with the same holder name. So a
    /// restarted program takes over the lease and the fencing token of its predecessor.
    case omitInstance = "omit-instance"
    /// Cancelled programs do not release their leases.
    case forgetRelease = "forget-release"
    /// The first claim of a long lease asks for the whole duration. Correct programs claim a short time first, and then
    /// extend the lease.
    case claimWholeDuration = "claim-whole-duration"
    /// Programs keep using a controller that does not answer.
    case keepController = "keep-controller"
    /// Programs that wait for a lease do not check whether their controller still answers.
    case omitPings = "omit-pings"
    /// If the outcome of an operation is unknown, sessions do not ask the cluster whether it was applied.
    case omitResolves = "omit-resolves"
    /// When the version of a session changes, the program does not check which of its leases it still holds.
    case omitConfirmations = "omit-confirmations"
    /// An outdated controller rejects an operation's deadline (`notAfter`) as too far in the future, without first
    /// catching up with the leader.
    case trustReplica = "trust-replica"
    /// The leader switches to the new formats while a member of the previous release is down.
    case hastyUpgrade = "hasty-upgrade"
    /// A leader answers reads without asking whether it still leads.
    case omitLeaderChecks = "omit-leader-checks"
    /// A follower keeps its estimate of global time if an entry has an earlier time.
    case keepLaterTime = "keep-later-time"
    /// A leader proposes no entry for a follower that has lost time.
    case ignoreEntryRequests = "ignore-entry-requests"
    /// A leader proposes no entry when one is due.
    case sleepThroughExpiries = "sleep-through-expiries"
}

/// The error that a check throws when a guarantee is violated.
package struct Violation: Error, Hashable, Sendable, CustomStringConvertible {
    package var description: String

    package init(_ description: String) { self.description = description }
}

/// The result of a simulation.
package struct SimulationReport: Sendable {
    package var seed: UInt64
    package var controllers: Int
    package var totals = SimulationTotals()
    /// The violation that ended the simulation early, or nil if there was none.
    package var violation: Violation?
    /// The virtual time at which the simulation ended, in milliseconds.
    package var endedAt: UInt64 = 0
    /// A hash of the states of all nodes during the run. Two runs with the same options have the same hash.
    package var fingerprint: UInt64 = 0

    package init(seed: UInt64, controllers: Int) {
        self.seed = seed
        self.controllers = controllers
    }
}

/// How often each kind of event has happened. This shows what a run has tested: if the number of crashes is 0, for
/// example, the run has not tested crashes.
package struct SimulationTotals: Sendable, Hashable {
    package enum Counter: String, CaseIterable, Sendable {
        case steps, messages, elections, commits, crashes
        case tornWrites = "torn writes"
        case tornVotes = "torn votes"
        case diskFailures = "disk failures"
        case hungDisks = "hung disks"
        case clockJumps = "jumps of the clock"
        case pauses = "pauses of controllers"
        case entryRequests = "requests for an entry"
        case silentTicks = "checks in a silent cluster"
        case reads
        case readsWithoutEntry = "checks of the leadership"
        case slowPeriods = "periods with slow disks or links"
        case partitions, snapshots, installs, transfers, grants, expiries, revokes
        case grantsToCandidates = "grants to candidates"
        case sessionEnds = "ends of sessions"
        case handovers = "requested handovers"
        case repeated = "repeated operations"
        /// The number of operations for which a client received a result. Operations that were never applied, or whose
        /// outcome is unknown, are counted by `never` and `unknown` instead.
        case applied = "operations applied"
        case never, unknown, retries
        case resolvedApplied = "resolved to applied"
        case resolvedNever = "resolved to never"
        /// The number of operations that a leader's queue rejected, for example because of overload or a new leader.
        case rejectedByQueue = "rejected by the queue"
        case delayedClaims = "claims that waited for a turn"
        case rejectedByOutbox = "rejected by the outbox"
        case requestsToOutdatedControllers = "requests to outdated controllers"
        case delayedRenewals = "delayed renewals"
        case sharedRenewals = "shared renewals"
        case pipelinedEntries = "pipelined entries"
        case programTenures = "tenures of programs"
        case sessionTenures = "tenures in sessions of programs"
        case confirmations
        case standbyClaims = "claims of standbys"
        case failedStandbys = "killed or frozen standbys"
        case cancelledPrograms = "cancelled programs"
        case killedPrograms = "killed programs"
        case frozenPrograms = "frozen programs"
        case memberChanges = "changes of members"
        case damagedLogs = "damaged logs"
        case lostDisks = "lost disks"
        case acceptedCopies = "accepted copies of disks"
        case backups
        case closings = "closings after a meeting"
        case claimsWhileClosed = "claims in a closed cluster"
        case unconfirmedExpiries = "expiries of unconfirmed pinned leases"
        case rotations
        case endedOldTokens = "ends of old tokens"
        case formatSwitches = "switches to new formats"
        case lostControllers = "controllers lost by programs"
        case silentControllers = "silent controllers"
        case callsRepeatedAfterSilence = "calls repeated after silence"
    }

    private var counts: [Counter: Int] = [:]

    package init() {}

    package subscript(counter: Counter) -> Int {
        get { self.counts[counter, default: 0] }
        set { self.counts[counter] = newValue }
    }

    package static func += (left: inout SimulationTotals, right: SimulationTotals) {
        for (counter, count) in right.counts { left[counter] += count }
    }
}
