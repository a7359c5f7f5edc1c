import DependencyEngine
import HoldfastResources
import Leases
import NIOCore
import RPC
import Utilities

/// Collects the calls with one claim or extension that a connection receives at the same time. Thread-safe.
///
/// Each call to the lease manager has a fixed cost, which is several times that of one operation. Only calls that have already arrived are combined.
final class CallCombiner: Sendable {
    /// The properties that all calls of a group have in common.
    struct Key: Sendable, Equatable {
        var method: BulkFastPath.Method
        var timeout: Duration
        /// See `APIClient.wantsBriefResults`.
        var isBrief: Bool
    }

    /// Consecutive calls, each with one operation and one reply.
    struct Group: Sendable {
        let key: Key
        var operations: [LeaseOperation]
        var replies: [RPCReply]
    }

    /// The maximum size of a group. With more operations, the lease manager would apply its limits for bulk calls.
    private static let mostCalls = Submission.smallestBulk - 1

    private let waiting = Locked<[Group]>([])
    private let eventLoop: any EventLoop
    private let start: @Sendable (Group) -> Void

    init(eventLoop: any EventLoop, start: @escaping @Sendable (Group) -> Void) {
        self.eventLoop = eventLoop
        self.start = start
    }

    /// Keeps a call of `Claim` or `Extend` until the event loop has handled its current events.
    ///
    /// - Returns: false if the call has several operations, a critical one or a heartbeat.
    ///   The caller must then start the call itself.
    func add(_ operations: [LeaseOperation], timeout: Duration, isBrief: Bool, _ reply: RPCReply) -> Bool {
        guard operations.count == 1, operations[0].operationClass != .critical, !operations[0].extendsSession else {
            self.startWaiting()
            return false
        }
        let key = Key(
            method: operations[0].kind == .claim ? .claim : .extend,
            timeout: timeout,
            isBrief: isBrief
        )
        let isFirst = self.waiting.withLock { groups in
            guard let last = groups.indices.last, groups[last].key == key, groups[last].replies.count < Self.mostCalls
            else {
                groups.append(Group(key: key, operations: operations, replies: [reply]))
                return groups.count == 1
            }
            if groups[last].replies.count == 1 {
                groups[last].operations.reserveCapacity(Self.mostCalls)
                groups[last].replies.reserveCapacity(Self.mostCalls)
            }
            groups[last].operations.append(operations[0])
            groups[last].replies.append(reply)
            return false
        }
        if isFirst { self.eventLoop.execute { self.startWaiting() } }
        return true
    }

    /// Starts the calls now, so that a later request does not start before them.
    func startWaiting() {
        for group in self.waiting.withLock({ exchange(&$0, with: []) }) { self.start(group) }
    }
}

extension APIServices {
    /// Performs and counts calls that are already authorized. If the lease manager cannot perform them together, passes them to it separately.
    func perform(_ group: CallCombiner.Group, cancellation: CancellationToken) {
        let (replies, isBrief) = (group.replies, group.key.isBrief)
        let measurement = self.meter.begin(group.key.method.name, calls: replies.count)
        /// Replies to the calls that have an outcome. `RPCReply` ignores a second response.
        /// This often runs on Raft's event loop, so the connection's event loop encodes the responses later.
        @Sendable func respond(_ operations: [LeaseOperation], _ outcomes: [OperationOutcome?], firstReply: Int) {
            let (globalTime, lastID) = (self.globalTime, self.currentIdentity.lastID)
            let write = { @Sendable (text: inout JSONWriter, index: Int) in
                guard let outcome = outcomes[index] else { return }
                text.writeResults(CollectionOfOne(index), globalTime: globalTime, lastID: lastID) {
                    $0.writeOutcome(outcome, of: operations[$1], isBrief: isBrief)
                }
            }
            for case (let index, .some) in outcomes.enumerated() {
                replies[firstReply + index].complete(.success(.sharedWriting(write, index: index)))
            }
        }
        func call(_ operations: [LeaseOperation], firstReply: Int) -> LeaseCall {
            LeaseCall(operations: operations, timeout: group.key.timeout, cancellation: cancellation) {
                measurement.end(calls: $0.count)
                respond($0, $1.map(Optional.some), firstReply: firstReply)
            }
        }
        if replies.count > 1, let leases = self.leases.current {
            var combined = call(group.operations, firstReply: 0)
            combined.progress = { respond($0, $1, firstReply: 0) }
            if leases.performTogether(combined) { return }
        }
        for index in replies.indices { self.perform(call([group.operations[index]], firstReply: index)) }
    }
}
