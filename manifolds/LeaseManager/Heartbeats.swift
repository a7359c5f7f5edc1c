import DependencyEngine
import HoldfastResources
import Leases
import NIOConcurrencyHelpers
import Utilities

/// An extension of a session that still has at least 15/16 of the requested time.
///
/// For such a heartbeat, the controller requests 1/16 more time than the client did. Until this reserve is used up, later
/// heartbeats would change nothing, so the controller answers them from its replica. These answers promise only time that the
/// cluster has already committed.
struct FrequentHeartbeat: Sendable {
    private let session: LeaseState.PossibleExtension
    private var requested: UInt64 { self.session.requestedMilliseconds }

    /// Returns `nil` if the session has less than 15/16 of the requested time left, according to the replica's global time.
    init?(_ session: LeaseState.PossibleExtension, replicaTime: GlobalTime) {
        let requested = session.requestedMilliseconds
        guard replicaTime.milliseconds(until: session.end) >= requested - requested / 16 else { return nil }
        self.session = session
    }

    /// Returns the grant without its holder, or `nil` unless the session certainly lasts for the requested time.
    /// `OperationResult.completed(with:)` adds the holder if the client needs it.
    ///
    /// - Parameter latest: a global time that the leader's clock has not passed, or `nil` if none is known.
    func grant(at latest: GlobalTime?) -> Grant? {
        guard let remaining = latest?.milliseconds(until: self.session.end), remaining >= self.requested else {
            return nil
        }
        return Grant(
            holder: Holder(text: ""),
            token: self.session.token,
            remainingMilliseconds: remaining,
            sessionVersion: self.session.sessionVersion
        )
    }

    /// Changes the heartbeat's operation so that it requests 1/16 more time than the client did.
    func addReserve(to operation: inout LeaseOperation) {
        guard case .extend(let key, let holder, _) = operation.command else { return }
        let milliseconds = min(self.requested + self.requested / 16, LeaseLimits.longest)
        operation.command = .extend(key, holder: holder, milliseconds: milliseconds)
    }
}

/// Computes a global time that the leader's clock has not passed yet. The replica's own global time is not such a bound,
/// because the replica can be behind.
///
/// The leader answers a linearizable read with a log entry that it proposes after the read was requested. So when the read was
/// requested, the leader's clock showed at most the global time that the replica has after the read.
struct GlobalTimeBound: Sendable {
    /// How long the bound is valid, counted from when the controller requested the read. A controller that cannot reach the
    /// leader stops answering heartbeats after this time.
    static let validity = Duration.seconds(1)

    private var read: (requested: Uptime, globalTime: GlobalTime)?
    private var nextRead = Uptime.zero

    func isReadDue(now: Uptime) -> Bool { now >= self.nextRead }

    /// Returns true if the caller must start a linearizable read now, and then call `readSucceeded`.
    mutating func beginRead(now: Uptime) -> Bool {
        guard self.isReadDue(now: now) else { return false }
        self.nextRead = now + Self.validity / 2
        return true
    }

    mutating func readSucceeded(requested: Uptime, globalTime: GlobalTime) { self.read = (requested, globalTime) }

    /// Returns the bound, or `nil` if there was no recent read. Also returns `nil` if the replica is older than that read, which
    /// happens after a restart of Raft.
    func latest(replicaTime: GlobalTime, now: Uptime) -> GlobalTime? {
        guard let read = self.read, (.zero..<Self.validity).contains(now - read.requested),
            replicaTime >= read.globalTime
        else { return nil }
        // Add 10 ms because the leader's clock can be 1 % faster, and 2 ms because both times are rounded down.
        return read.globalTime.advanced(byMilliseconds: UInt64((now - read.requested).wholeMilliseconds) + 12)
    }
}

extension LeaseManagerWorker {
    enum HeartbeatHandling {
        /// The call is complete.
        case answered
        /// The call contains a frequent heartbeat, so its client expects an answer soon.
        case send
        /// The call can wait for other heartbeats.
        case collect
    }

    /// Answers a call of heartbeats if none of them needs a log entry. Otherwise, adds the reserve to the frequent ones.
    func handleHeartbeats(_ call: inout LeaseCall) -> HeartbeatHandling {
        guard let raft = self.routing.raft.current else { return .collect }
        let (bound, now) = (self.globalTimeBound.withLockedValue { $0 }, self.now)
        let (sessions, replicaTime) = raft.read { ($0.possibleExtensions(call.operations), $0.globalTime) }
        let heartbeats = sessions.map { $0.flatMap { FrequentHeartbeat($0, replicaTime: replicaTime) } }
        guard heartbeats.contains(where: { $0 != nil }) else { return .collect }
        if bound.isReadDue(now: now) { self.renewGlobalTimeBound(now: now) }
        let latest = bound.latest(replicaTime: replicaTime, now: now)
        var outcomes: [OperationOutcome] = []
        outcomes.reserveCapacity(heartbeats.count)
        for heartbeat in heartbeats {
            guard let grant = heartbeat?.grant(at: latest) else { break }
            outcomes.append(.applied(.granted(grant), index: 0))
        }
        if outcomes.count == heartbeats.count, self.calls.countAnswered(heartbeats: outcomes.count) {
            call.completion(call.operations, outcomes)
            return .answered
        }
        for case (let index, let heartbeat?) in heartbeats.enumerated() {
            heartbeat.addReserve(to: &call.operations[index])
        }
        return .send
    }

    private func renewGlobalTimeBound(now: Uptime) {
        guard self.globalTimeBound.withLockedValue({ $0.beginRead(now: now) }) else { return }
        self.whenCurrent(deadline: now + GlobalTimeBound.validity) { result in
            guard let globalTime = try? result.get().globalTime else { return }
            self.globalTimeBound.withLockedValue { $0.readSucceeded(requested: now, globalTime: globalTime) }
        }
    }
}
