import DependencyEngine
import HoldfastResources
import Leases
import NIOConcurrencyHelpers
import Utilities

/// What to do with a frequent heartbeat. A heartbeat is an extension of a session. It is *frequent* if the session still has at
/// least 15/16 of the requested time.
///
/// For such a heartbeat, the controller requests 1/16 more time than the client did. Until this reserve is used up, later
/// heartbeats would change nothing, so the controller answers them from its replica. These answers promise only time that the
/// cluster has already committed.
enum FrequentHeartbeat: Sendable, Hashable {
    /// The session already lasts long enough.
    case answer(Grant)
    /// Send the heartbeat to the leader with this duration in milliseconds.
    case replicate(UInt64)

    /// Returns `nil` if the heartbeat is not frequent.
    ///
    /// - Parameter latest: the result of `GlobalTimeBound.latest`.
    init?(requesting milliseconds: UInt64, for session: Lease, latest: GlobalTime?) {
        let reserve = milliseconds / 16
        guard LeaseLimits.durationMilliseconds.contains(milliseconds),
            session.remainingMilliseconds >= milliseconds - reserve
        else { return nil }
        var grant = session.grant
        grant.remainingMilliseconds = latest?.milliseconds(until: session.end) ?? 0
        self =
            grant.remainingMilliseconds >= milliseconds
            ? .answer(grant) : .replicate(min(milliseconds + reserve, LeaseLimits.longest))
    }
}

/// Computes a global time that the leader's clock has not passed yet. The replica's own global time is not such a bound,
/// because the replica can be behind.
///
/// The leader answers a linearizable read with a log entry that it proposes after the read was requested. So when the read was
/// requested, the leader's clock showed at most the global time that the replica has after the read.
struct GlobalTimeBound: Sendable {
    /// How long a read can be used after it was requested. So a controller that loses contact with the leader stops
    /// answering heartbeats after this time.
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

    /// Returns the bound, or `nil` if there was no recent read.
    func latest(now: Uptime) -> GlobalTime? {
        guard let read = self.read, (.zero..<Self.validity).contains(now - read.requested) else { return nil }
        // Add 10 ms because the leader's clock can be 1 % faster, and 2 ms because both times are rounded down.
        return read.globalTime.advanced(byMilliseconds: UInt64((now - read.requested).wholeMilliseconds) + 12)
    }
}

extension LeaseManagerWorker {
    /// Answers a call of heartbeats and returns true, if none of them needs a log entry. Otherwise, adds the reserve to the
    /// frequent ones.
    func answerHeartbeats(_ call: inout LeaseCall) -> Bool {
        guard let raft = self.routing.raft.current else { return false }
        let (bound, now) = (self.globalTimeBound.withLockedValue { $0 }, self.now)
        var (outcomes, hasFrequent) = ([OperationOutcome](), false)
        for index in call.operations.indices {
            guard case .extend(let key, let holder, let milliseconds) = call.operations[index].command,
                let session = raft.read({ $0.extensibleLease(key, of: holder) }),
                call.operations[index].token ?? session.token == session.token,
                let heartbeat = FrequentHeartbeat(
                    requesting: milliseconds,
                    for: session,
                    latest: bound.latest(now: now)
                )
            else { continue }
            hasFrequent = true
            switch heartbeat {
            case .answer(let grant): outcomes.append(.applied(.granted(grant), index: 0))
            case .replicate(let longer):
                call.operations[index].command = .extend(key, holder: holder, milliseconds: longer)
            }
        }
        if hasFrequent, bound.isReadDue(now: now) { self.renewGlobalTimeBound(now: now) }
        guard outcomes.count == call.operations.count, self.calls.countAnswered(heartbeats: outcomes.count) else {
            return false
        }
        call.completion(call.operations, outcomes)
        return true
    }

    private func renewGlobalTimeBound(now: Uptime) {
        guard self.globalTimeBound.withLockedValue({ $0.beginRead(now: now) }) else { return }
        self.whenCurrent(deadline: now + GlobalTimeBound.validity) { result in
            guard let globalTime = try? result.get().globalTime else { return }
            self.globalTimeBound.withLockedValue { $0.readSucceeded(requested: now, globalTime: globalTime) }
        }
    }
}
