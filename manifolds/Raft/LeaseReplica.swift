import HoldfastConsensus
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import Synchronization

/// This controller's copy of the replicated lease state. Thread-safe.
///
/// Raft's event loop changes the state, and any thread can read it. A lock protects the state, so Raft cannot apply log
/// entries during a read. Keep reads short.
final class LeaseReplica: Sendable {
    private let state = Locked(LeaseState())
    private let milliseconds = Atomic<UInt64>(0)
    /// The current `AccountTable.version`, which can be read without the lock.
    let accountsVersion = Atomic<UInt64>(0)
    /// The number that is added to the log index in each watch cursor; see `LeaseState.cursorBase`. Only a snapshot can
    /// change it.
    private let base = Atomic<UInt64>(0)
    var cursorBase: UInt64 { self.base.load(ordering: .acquiring) }
    /// The longest time that it took to apply one log entry since `beginMeasuring` was called, in nanoseconds. -1 if
    /// the time is not being measured.
    private let longestApply = Atomic<Int64>(-1)

    /// A copy of `Proposer.clock`.
    let clock: Locked<GlobalClock> = .init(GlobalClock())

    /// A copy of `Proposer.awaitsEntry`.
    let isClockBehind: Atomic<Bool> = .init(false)

    /// The global time after the last applied log entry. Reading it does not acquire the lock.
    var globalTime: GlobalTime { GlobalTime(milliseconds: self.milliseconds.load(ordering: .acquiring)) }

    var currentTime: GlobalTime { max(self.globalTime, self.clock.withLock { $0 }.time(at: .sinceBoot())) }

    func read<Value>(_ body: (borrowing LeaseState) throws -> Value) rethrows -> Value {
        let now: GlobalTime = self.currentTime
        return try self.state.withLock { state in
            state.estimatedTime = now
            return try body(state)
        }
    }

    /// Applies a log entry; see `LeaseState.apply`. Call this only on Raft's event loop.
    func apply(
        _ entry: [UInt8],
        answering: Bool = true
    ) throws(LeaseCodecError) -> (results: [OperationResult], events: [LeaseEvent]) {
        let longest = self.longestApply.load(ordering: .relaxed)
        let start = longest < 0 ? .zero : Uptime.sinceBoot()
        // Decode the entry before acquiring the lock, so that readers wait for less time.
        let batch = try LeaseBatch(decoding: entry)
        let applied = self.state.withLock { state in
            let applied = state.apply(batch, answering: answering)
            self.milliseconds.store(state.globalTime.milliseconds, ordering: .releasing)
            self.accountsVersion.store(state.accounts.version, ordering: .releasing)
            return applied
        }
        if longest >= 0 {
            let nanoseconds = Int64(clamping: (Uptime.sinceBoot() - start).attoseconds / 1_000_000_000)
            self.longestApply.store(max(longest, nanoseconds), ordering: .relaxed)
        }
        return applied
    }

    /// Replaces the state with the state from a snapshot.
    func replace(with state: LeaseState) {
        // Return the old state from the closure, so that its memory is freed after the lock is released.
        _ = self.state.withLock { old in
            var state = state
            state.copyStatistics(from: old)
            defer { old = state }
            self.milliseconds.store(state.globalTime.milliseconds, ordering: .releasing)
            self.accountsVersion.store(state.accounts.version, ordering: .releasing)
            self.base.store(state.cursorBase, ordering: .releasing)
            return old
        }
    }

    /// Starts to measure how long it takes to apply log entries. Call this and `endMeasuring` only on Raft's event
    /// loop.
    func beginMeasuring() { self.longestApply.store(0, ordering: .relaxed) }

    /// Ends the measurement, and returns the longest time that it took to apply one log entry.
    func endMeasuring() -> Duration { .nanoseconds(max(self.longestApply.exchange(-1, ordering: .relaxed), 0)) }
}

/// Connects the lease state to `Node`, which replicates it with Raft.
struct LeaseMachine: ReplicatedStateMachine {
    struct Output: Sendable {
        /// One result for each operation. Empty if no client of this controller waits for the results.
        var results: [OperationResult] = []
        var events: [LeaseEvent]
        var revoking: [LeaseKey] = []
        /// A copy of the state, from which a digest (a hash for comparing replicas) is computed. It is set only for the
        /// first log entry in each `digestInterval`, so that all replicas hash the state at the same entry.
        var stateToCompare: FrozenState?
    }

    /// The time between two digests, in milliseconds of global time.
    private static let digestInterval: UInt64 = 60_000

    let replica: LeaseReplica

    /// A copy of the lease state, which can be encoded on another thread. Cheap to create.
    var frozen: FrozenState { self.replica.read { $0.frozen } }

    var size: Int { self.replica.read { $0.count + $0.storedResultCount / 8 } }

    func apply(_ payload: [UInt8], needsResults: Bool) throws(UnknownFormat) -> Output {
        let timeBefore = self.replica.globalTime
        do {
            let (results, events) = try self.replica.apply(payload, answering: needsResults)
            var output = Output(
                results: results,
                events: events,
                revoking: self.replica.read { $0.newlyRevoking }
            )
            if self.replica.globalTime.milliseconds / Self.digestInterval > timeBefore.milliseconds
                / Self.digestInterval
            {
                output.stateToCompare = self.frozen
            }
            return output
        } catch {
            try Self.throwIfFromOtherVersion(error)
            throw UnknownFormat("\(error); \(damagedControllerRemedy)")
        }
    }

    func isAwaited(_ output: Output, isLatest: Bool) -> Bool { output.events.areAwaited(isLatest: isLatest) }

    func restored(from data: [UInt8]) throws -> LeaseState {
        do {
            return try LeaseState(decoding: data)
        } catch {
            try Self.throwIfFromOtherVersion(error)
            throw error
        }
    }

    func restore(_ state: LeaseState) { self.replica.replace(with: state) }

    private static func throwIfFromOtherVersion(_ error: LeaseCodecError) throws(UnknownFormat) {
        switch error.code {
        case .unknownVersion, .unknownTag: throw UnknownFormat("\(error)")
        case .notRecognised, .truncated, .trailingBytes, .tooLarge, .invalidText, .inconsistent, .damaged: break
        }
    }
}
