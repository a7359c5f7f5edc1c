import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOCore

extension Facade {
    /// Juju's `RaftLease` version 2, for programs that already use it. Only the leader accepts its commands.
    static let raftLease = Facade(
        name: "RaftLease",
        version: 2,
        audience: .peers,
        methods: [
            "ApplyLease": .callback { call, reply throws(RPCFailure) in try RaftLease.applyLease(call, reply) }
        ]
    )
}

private enum RaftLease {
    /// The time limit for one command.
    private static let commandTimeout = Duration.seconds(10)

    /// Returns Raft and the operation queue of this controller. Throws if one of them is not running, or if this
    /// controller is not the leader.
    static func leader(_ call: FacadeCall) throws(RPCFailure) -> (any RaftService, any OperationHub) {
        guard let raft = call.services.raft.current, let operations = call.services.operations.current else {
            throw .tryAgain(Rejection(.tryAgain))
        }
        let status = raft.status
        guard status.role == .leader else { throw .notLeader(status.leader) }
        return (raft, operations)
    }

    static func applyLease(_ call: FacadeCall, _ reply: RPCReply) throws(RPCFailure) {
        let items = try Fields(call.parameters, knowing: nil).list("commands", atMost: LeaseCallLimits.itemsPerCall)
        Self.applyNext(items[...], results: [], call, reply)
    }

    /// Applies the commands of a call one after the other, because their order may matter to the client.
    ///
    /// Each call of this method applies the first command of `items`. When the outcome arrives, the method is called
    /// again for the other commands. When no command is left, it replies with all results. If a command fails because
    /// this controller is not the leader, the commands after it fail with the same error.
    ///
    /// - Parameters:
    ///   - items: the remaining commands.
    ///   - results: the errors of the earlier commands, or `nil` for each success.
    private static func applyNext(
        _ items: ArraySlice<JSONValue>,
        results: [RPCFailure?],
        _ call: FacadeCall,
        _ reply: RPCReply
    ) {
        var (items, results) = (items, results)
        while let item = items.popFirst() {
            if let last = results.last ?? nil, last.code == "not leader" {
                results.append(last)
                continue
            }
            do throws(RPCFailure) {
                let command = try Self.command(item)
                let (raft, operations) = try Self.leader(call)
                let now = Uptime.sinceBoot()
                let timeout = UInt64(clamping: Self.commandTimeout.wholeMilliseconds)
                let operation = LeaseOperation(
                    id: .random(),
                    notAfter: raft.globalTime.advanced(byMilliseconds: timeout),
                    command: command
                )
                let (remaining, earlier) = (items, results)
                let submission = Submission(
                    operation: operation,
                    assessment: raft.read { $0.assess(operation) },
                    deadline: now + Self.commandTimeout,
                    cancellation: call.cancellation
                ) { outcome in
                    // Continue on the connection's event loop, because this closure must not block the current thread.
                    // A direct call of `applyNext` would also use more of the stack with each command.
                    call.eventLoop.execute {
                        Self.applyNext(
                            remaining,
                            results: earlier + [Self.failure(outcome, of: operation.kind)],
                            call,
                            reply
                        )
                    }
                }
                return operations.submit([submission])
            } catch {
                results.append(error)
            }
        }
        let complete = results
        reply.succeed { $0.writeResults(complete) { text, failure in text.writeJSON(.object(failure?.asItem ?? [:])) } }
    }

    private static func command(_ item: JSONValue) throws(RPCFailure) -> LeaseCommand {
        let fields = try Fields(item, knowing: nil, of: "an item of \"commands\"")
        guard try fields.whole("version", in: 0...Int64.max, unit: "versions") == 1 else {
            throw .notValid("version not valid: it must be 1")
        }
        func text(_ name: String) throws(RPCFailure) -> String {
            try fields.requiredText(name, bytes: LeaseCallLimits.nameBytes)
        }
        let operation = try fields.requiredText("operation", bytes: 1...64)
        guard operation != "setTime" else { throw .notValid("\"setTime\" is not supported: the leader sets the clock") }
        let key = LeaseKey(namespace: try text("namespace"), model: try text("model-uuid"), name: try text("lease"))
        /// The duration in milliseconds, rounded up so that the lease lasts at least as long as requested.
        func milliseconds() throws(RPCFailure) -> UInt64 {
            let longest = Int64(LeaseLimits.longest) * 1_000_000
            guard let nanoseconds = try fields.whole("duration", in: 1...longest, unit: "nanoseconds") else {
                throw .notValid("\(operation) with zero duration not valid")
            }
            return UInt64(nanoseconds + 999_999) / 1_000_000
        }
        switch operation {
        case "claim": return .claim(key, holder: Holder(try fields.holderName()), milliseconds: try milliseconds())
        case "extend": return .extend(key, holder: Holder(try fields.holderName()), milliseconds: try milliseconds())
        case "revoke": return .revoke(key, holder: Holder(try fields.holderName()), force: false)
        case "pin": return .pin(key, entity: try text("pin-entity"))
        case "unpin": return .unpin(key, entity: try text("pin-entity"))
        default: throw .notValid("operation \"\(operation.excerpt)\" not valid")
        }
    }

    /// The error that Juju's controllers expect for an outcome, or `nil` for success.
    private static func failure(_ outcome: OperationOutcome, of kind: OperationKind) -> RPCFailure? {
        switch outcome {
        case .applied(let result, _):
            switch result {
            // The claim or extension was denied, because an operator has revoked the lease.
            case .revoked where kind.requestsLease, .revoking where kind.requestsLease:
                return .leaseError("invalid lease operation", type: "lease-invalid")
            case .granted, .revoked, .revoking, .pinned, .accountChanged, nil: return nil
            case .refused, .closed: return .leaseDropped
            case .held: return .leaseError("lease already held", type: "lease-held")
            case .notHeld, .heldBeforeRestore, .noSession, .invalid:
                return .leaseError("invalid lease operation", type: "lease-invalid")
            case .expired, .resolved: return .leaseTimeout
            }
        case .unknown: return .leaseTimeout
        case .rejected(let rejection):
            switch rejection.reason {
            case .notLeader: return .notLeader(rejection.leader)
            case .deadlineExceeded, .overloaded: return .leaseDeadlineExceeded
            case .tryAgain, .stopping, .abandoned: return .leaseDropped
            }
        }
    }
}
