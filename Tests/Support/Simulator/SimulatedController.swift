import HoldfastConsensus
import HoldfastLeases
import HoldfastUtilities

/// One simulated controller. Its disk survives a crash. Its `Node`, which contains Raft and the leases, does not.
///
/// This is a class, because a `Node` cannot be copied. Only the thread of the simulation may use it.
final class SimulatedController {
    /// An operation that a client has sent to a controller.
    struct ClientOperation {
        var client: Int
        var operation: LeaseOperation
    }

    /// The outcome of an operation that the simulation must still pass on. A `ReplyReceiver` or the completion handler
    /// of a call has received it.
    enum Delivery {
        case toOutbox([IndexedOutcome])
        case toFollower(Int, LeaseResponse)
        case toClient(ClientOperation, OperationOutcome)
        /// The outcome of a linearizable read, which a controller makes to catch up with the leader when its state is
        /// too old to check a client's operation. The controller then checks the operation again.
        case afterRead(ClientOperation, OperationOutcome)
        /// The outcome of a client's read. The entries up to `committed` were committed when the read began.
        case toReader(committed: LogIndex, OperationOutcome)
    }

    let index: Int
    let server: Server
    var clock: SimulatedClock
    /// How far the clock has jumped ahead in total, in milliseconds. Only global time is affected.
    var clockJumps: UInt64 = 0
    /// The process is suspended until this time. Its events wait, but its clock runs.
    var pausedUntil: UInt64 = 0
    var disk: SimulatedDisk
    /// The running node, or nil while the controller is down.
    var node: Node<SimulatedLeaseMachine>?
    /// How often the controller has been started. See `Simulation.Event`.
    var startCount = 0
    /// The newest formats that the controller's release can read.
    var formats = FormatSet.oldest
    var wasUpgraded = false
    /// Whether the controller has lost its disk, or was switched off after its removal. It never starts again.
    var isGone = false
    /// For each other controller, the index of the last committed log entry that this controller knows to be stored on
    /// that controller's disk.
    var acknowledged: [ServerID: LogIndex] = [:]
    /// An earlier state of the disk, and the value of `startCount` at that time.
    var diskCopy: (state: DurableState, startCount: Int)?

    // The state of the disk
    var isDiskBusy = false
    /// The disk completes no write before this time.
    var hungUntil: UInt64 = 0
    /// When a proposal last failed because of a transfer of the leadership.
    var lastFailedProposal: UInt64 = 0
    /// When the disk finishes writing the latest Raft vote. Messages and other writes wait until then.
    var savingUntil: UInt64 = 0
    /// The longest time that a write can take, in milliseconds.
    var diskLatency: UInt64 = 2
    /// The probability that a write fails, in thousandths.
    var diskFailure = 0
    /// Whether a write has failed. If so, the node must halt. It must not halt for any other reason.
    var isFailing = false

    // The values that the simulation last read from the node
    var timer: UInt64 = .max
    var commitIndex: LogIndex = 0
    var lastApplied: LogIndex = 0
    var ledTerm: Term = 0

    // The state for forwarding operations to the leader. In a real controller, the workers for the lease manager and
    // the lease transport keep this state.
    var outbox = Outbox(seed: 0)
    var requests = PendingRequests(firstID: 0)
    /// The outcomes that the simulation must still pass on. The lock is never contended. It only lets `Sendable`
    /// closures add elements.
    var deliveries = Locked<[Delivery]>([])
    /// The virtual time of the next `Simulation.Event.deadline`.
    var nextDeadline = UInt64.max

    // The state that only a leader uses
    var operations = OperationQueue<Submission>()
    /// For each request that a follower has forwarded, how many of its operations still have no outcome.
    var missingOutcomes: [UInt64: Int] = [:]
    var proposer = Proposer(operationLimit: 1)
    /// The virtual time of the next call of `Simulation.tick`, which can propose an empty entry.
    var nextTick: UInt64 = 0

    init(index: Int, server: Server, clock: SimulatedClock, disk: SimulatedDisk) {
        self.index = index
        self.server = server
        self.clock = clock
        self.disk = disk
    }

    var isUp: Bool { self.node != nil }
}

/// A simulated program that uses leases. It sends one operation at a time. Until it receives the outcome or gives up,
/// it sends the operation again with the same id.
struct SimulatedClient {
    /// A lease that the client holds. The client stops using the lease when its own clock shows the time `until`.
    struct HeldLease {
        var key: LeaseKey
        var until: UInt64
        var token: FencingToken
        /// The version that the client's session had when the cluster confirmed this lease. The version changes if the
        /// session loses a lease. Nil if the lease is not in a session.
        var sessionVersion: UInt64?
    }

    /// An operation whose outcome the client has not received yet.
    struct Current {
        var operation: LeaseOperation
        /// The time at which the client first sent the operation, on its own clock. The duration of a lease counts from
        /// this time.
        var firstSent: UInt64
        var attempts = 0
        /// The number of rejected attempts. A rejected attempt does not add the operation to a log.
        var rejections = 0
        /// The index of the controller that receives the next attempt.
        var target: Int
        /// If `operation` is a `resolve`, the earlier operation whose outcome it asks for. Otherwise nil.
        var resolves: LeaseOperation?
    }

    let name: Holder
    let clock: SimulatedClock
    var current: Current?
    /// An earlier operation whose outcome is unknown. The client asks for its outcome next, with a `resolve`.
    var unresolved: LeaseOperation?
    var leases: [HeldLease] = []
    /// The latest global time that the client has received in a reply.
    var globalTime = GlobalTime.startOfTests
    var operations: UInt64 = 0
    /// Identifies the latest wake-up that was scheduled. The client ignores wake-ups with lower numbers.
    var wake = 0
}
