import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire
import NIOCore

// The facades through which Juju's agents and controllers claim leases. Juju's clients compare some error codes and
// messages, so these are the same as in Juju.

extension Facade {
    /// `LeadershipService` version 2, which Juju's units call. Its leases are in the namespace
    /// `application-leadership`.
    static let leadershipService = Facade(
        name: "LeadershipService",
        version: 2,
        audience: .agents,
        methods: [
            "ClaimLeadership": .callback { call, reply throws(RPCFailure) in
                try call.claim("params", denied: "leadership claim denied", reply) { item throws(RPCFailure) in
                    try Leadership.command(item, call)
                }
            },
            "BlockUntilLeadershipReleased": .callback(isWait: true) { call, reply throws(RPCFailure) in
                try Leadership.blockUntilReleased(call, reply)
            },
        ]
    )

    /// `LeadershipPinning` version 1, with which an application or one of its units keeps the current leader during an
    /// upgrade.
    ///
    /// In Juju, a machine pins the applications that run on it. Holdfast has no list of these, so agents pin their own
    /// application.
    static let leadershipPinning = Facade(
        name: "LeadershipPinning",
        version: 1,
        audience: .everyone,
        methods: [
            "PinApplicationLeaders": .callback { call, reply throws(RPCFailure) in
                try Leadership.changePin(call, reply) { .pin($0, entity: call.caller.description) }
            },
            "UnpinApplicationLeaders": .callback { call, reply throws(RPCFailure) in
                try Leadership.changePin(call, reply) { .unpin($0, entity: call.caller.description) }
            },
            "PinnedLeadership": .task(.scan) { call async throws(RPCFailure) in try await Leadership.pinned(call) },
        ]
    )

    /// `Singular` version 2, with which Juju's controllers claim leases for tasks that only one of them may run. The
    /// leases are in the namespace `singular-controller`.
    static let singular = Facade(
        name: "Singular",
        version: 2,
        audience: .controllers,
        role: .admin,
        methods: [
            "Claim": .callback { call, reply throws(RPCFailure) in
                try call.claim("claims", denied: "lease claim denied", reply) { item throws(RPCFailure) in
                    try Singular.command(item, call)
                }
            },
            "Wait": .callback(isWait: true) { call, reply throws(RPCFailure) in try Singular.wait(call, reply) },
        ]
    )
}

private enum Leadership {
    static let namespace = LeaseNamespace.applicationLeadership
    /// The range of durations that Juju accepts.
    private static let seconds = 5.0...300.0

    /// Reads one claim. The checks are made in the same order as in Juju: tags, duration, permission.
    static func command(_ item: JSONValue, _ call: FacadeCall) throws(RPCFailure) -> LeaseCommand {
        let fields = try Fields(item, knowing: nil, of: "an item of \"params\"")
        let application = try Self.tag(fields, "application-tag", .application)
        let unit = try Self.tag(fields, "unit-tag", .unit)
        let duration = try fields.number("duration", unit: "seconds")
        guard Self.seconds.contains(duration) else { throw RPCFailure(code: "", message: "invalid duration") }
        guard unit.application == application.name, call.caller == unit || call.caller == application else {
            throw .permissionDenied
        }
        let key = LeaseKey(namespace: Self.namespace, model: call.model, name: application.name)
        // Rounded up, so that the lease lasts at least as long as requested.
        return .claim(key, holder: Holder(unit.name), milliseconds: UInt64((duration * 1_000).rounded(.up)))
    }

    private static func tag(_ fields: Fields, _ key: String, _ kind: EntityTag.Kind) throws(RPCFailure) -> EntityTag {
        let text = try fields.requiredText(key, bytes: 1...EntityTag.maximumLength)
        guard let tag = EntityTag(text), tag.kind == kind else {
            throw .notValid("\"\(key)\" must be a valid \(kind.rawValue) tag, not \"\(text.excerpt)\"")
        }
        return tag
    }

    /// Waits without a time limit until the application has no leader, and then replies.
    static func blockUntilReleased(_ call: FacadeCall, _ reply: RPCReply) throws(RPCFailure) {
        let application = try Fields(call.parameters, knowing: nil)
            .requiredText("Name", bytes: 1...EntityTag.maximumLength)
        guard EntityTag.isApplicationName(application) else {
            let failure = RPCFailure.notValid("\"Name\" must be an application's name, not \"\(application.excerpt)\"")
            return reply.succeed(.object(failure.asItem))
        }
        guard call.caller.application == application else {
            call.services.audit.record(.permissionDenied, call.client, method: "BlockUntilLeadershipReleased")
            return reply.succeed(.object(RPCFailure.permissionDenied.asItem))
        }
        let key = LeaseKey(namespace: Self.namespace, model: call.model, name: application)
        call.services.whenFree(key, deadline: nil, cancellation: call.waitCancellation) { result in
            switch result {
            case .success: reply.succeed()
            case .failure(let failure): reply.fail(failure)
            }
        }
    }
}

extension Leadership {
    /// Pins or unpins the leadership lease of the caller's application, as `command` determines.
    static func changePin(_ call: FacadeCall, _ reply: RPCReply, _ command: (LeaseKey) -> LeaseCommand)
        throws(RPCFailure)
    {
        guard let application = call.caller.application else {
            throw .permissionDenied("log in as an application or a unit")
        }
        let key = LeaseKey(namespace: Self.namespace, model: call.model, name: application)
        let operation = LeaseOperation(id: call.client.operationIDs.next(), notAfter: .zero, command: command(key))
        call.perform([operation], timeout: .seconds(5)) { operations, outcomes in
            call.services.audit.record(operations, outcomes, call.client)
            var result = JSONObject()
            switch outcomes[0] {
            case .applied(.pinned, _): break
            case let outcome: result = RPCFailure(claim: outcome, denied: "")?.asItem ?? [:]
            }
            result["application-name"] = .string(application)
            reply.succeed(["results": [.object(result)]])
        }
    }

    /// Returns the entities that pin each application. An agent receives only its own application.
    static func pinned(_ call: FacadeCall) async throws(RPCFailure) -> RPCResult {
        let state = try await call.services.currentState()
        var result: [JSONObject.Member] = []
        for key in state.pinnedKeys(namespace: Self.namespace, model: call.model, limit: .max)
        where call.client.role != .agent || key.name == call.caller.application {
            result.append(.init(key: key.name, value: .array(state.pins(key).map(JSONValue.string))))
        }
        return .value(["result": .object(JSONObject(uniqueMembers: result))])
    }
}

private enum Singular {
    /// The range of durations that Juju accepts, in nanoseconds.
    private static let nanoseconds: ClosedRange<Double> = 1e9...60e9

    /// Reads one claim. Clients can claim leases only for themselves.
    static func command(_ item: JSONValue, _ call: FacadeCall) throws(RPCFailure) -> LeaseCommand {
        let fields = try Fields(item, knowing: nil, of: "an item of \"claims\"")
        let key = try Self.key(fields, "entity-tag", call)
        let claimant = try fields.requiredText("claimant-tag", bytes: 1...EntityTag.maximumLength)
        guard claimant == call.caller.description else { throw .permissionDenied }
        let duration = try fields.number("duration", unit: "nanoseconds")
        guard Self.nanoseconds.contains(duration) else { throw RPCFailure(code: "", message: "invalid duration") }
        // Rounded up to a valid duration, so that the lease lasts at least as long as requested.
        let milliseconds = max(UInt64((duration / 1e6).rounded(.up)), LeaseLimits.durationMilliseconds.lowerBound)
        return .claim(key, holder: Holder(claimant), milliseconds: milliseconds)
    }

    /// Returns the key of the lease for the Juju tag in `field`. The tag must be `model-` and the id of the model, or
    /// `controller-` and the id of the cluster. Juju calls the whole cluster a controller.
    private static func key(_ fields: Fields, _ field: String, _ call: FacadeCall) throws(RPCFailure) -> LeaseKey {
        let tag = try fields.requiredText(field, bytes: 1...EntityTag.maximumLength)
        let names = ["model-": call.model, "controller-": call.services.identity.clusterID]
        guard let (_, name) = names.first(where: { tag == $0 + $1 }) else { throw .permissionDenied }
        // A lease that is named after a model is stored in that model. The lease that is named after the cluster is
        // always stored in the cluster's first model, so that the clients of all models compete for the same lease.
        let model = name == call.model ? call.model : call.services.identity.model
        return LeaseKey(namespace: LeaseNamespace.singularController, model: model, name: name)
    }

    /// Waits without a time limit until each of the leases has been free at least once, and then replies.
    static func wait(_ call: FacadeCall, _ reply: RPCReply) throws(RPCFailure) {
        let items = try Fields(call.parameters, knowing: nil).list("entities", atMost: LeaseCallLimits.itemsPerCall)
        let (keys, invalid) = InvalidItems.decode(items) { item throws(RPCFailure) in
            try Self.key(try Fields(item, knowing: nil, of: "an item of \"entities\""), "tag", call)
        }
        call.whenFree(keys.map { ($0, .free) }, timeout: nil) { result in
            switch result {
            case .success(let free):
                reply.succeed { $0.writeResults(free, invalid) { text, _ in text.writeStaticString("{}") } }
            case .failure(let failure): reply.fail(failure)
            }
        }
    }
}

// MARK: Claims

extension FacadeCall {
    /// Claims a lease for each item of the call.
    ///
    /// - Parameters:
    ///   - list: the name of the parameter that contains the items.
    ///   - denied: the text that is both the code and the message of the error if another client holds the lease.
    ///   - command: converts an item into a claim.
    fileprivate func claim(
        _ list: String,
        denied: String,
        _ reply: RPCReply,
        _ command: (JSONValue) throws(RPCFailure) -> LeaseCommand
    ) throws(RPCFailure) {
        let items = try Fields(self.parameters, knowing: nil).list(list, atMost: LeaseCallLimits.itemsPerCall)
        let (operations, invalid) = InvalidItems.decode(items) { item throws(RPCFailure) in
            LeaseOperation(id: self.client.operationIDs.next(), notAfter: .zero, command: try command(item))
        }
        for (_, error) in invalid.errors {
            self.services.audit.record(
                error,
                self.client,
                method: list == "claims" ? "Singular.Claim" : "ClaimLeadership"
            )
        }
        try self.client.checkRate(of: operations, raft: self.services.raft.current)
        // Juju's clients send no time-out, so use a fixed time-out for their claims.
        self.perform(operations, timeout: .seconds(5)) { _, outcomes in
            reply.succeed {
                $0.writeResults(outcomes, invalid) { text, outcome in
                    text.writeJSON(.object(RPCFailure(claim: outcome, denied: denied)?.asItem ?? [:]))
                }
            }
        }
    }
}

extension RPCFailure {
    /// The error that Juju's clients expect for a claim that failed. `nil` if the client now holds the lease.
    ///
    /// - Parameter denied: the text that is both the code and the message if another client holds the lease.
    init?(claim outcome: OperationOutcome, denied: String) {
        switch outcome {
        case .applied(.granted(let grant), _):
            // A granted claim is a success, unless no time remains, which means that the lease has already ended. That
            // can happen if the lease manager had to send the claim again to find out its outcome.
            guard grant.remainingMilliseconds == 0 else { return nil }
            self = .leaseTimeout
        case .applied(.held, _), .applied(.notHeld, _), .applied(.noSession, _), .applied(.revoking, _),
            .applied(.revoked, _):
            self.init(code: denied, message: denied)
        case .applied(.invalid(let rule), _): self = .notValid(rule)
        case .applied(.expired, _): self = .leaseDeadlineExceeded
        case .applied(.refused, _): self = .leaseDropped
        case .applied(.closed(let closed), _): self = .tryAgain(closed.reason, retryAfter: Int(closed.retryAfter))
        case .applied, .unknown: self = .leaseTimeout
        case .rejected(let rejection):
            switch rejection.reason {
            case .notLeader: self = .notLeader(rejection.leader)
            case .tryAgain, .stopping: self = .tryAgain(rejection)
            case .deadlineExceeded: self = .leaseDeadlineExceeded
            case .overloaded, .abandoned: self = .leaseDropped
            }
        }
    }

    static let leaseDeadlineExceeded = RPCFailure(code: "deadline exceeded", message: "lease deadline exceeded")
    static let leaseTimeout = RPCFailure.leaseError("lease operation timed out", type: "lease-timeout")
    static let leaseDropped = RPCFailure.leaseError("lease operation dropped", type: "lease-dropped")

    /// Creates an error with the code that Juju uses for failed lease operations. Juju's clients read the cause from
    /// `type`.
    static func leaseError(_ message: String, type: String) -> RPCFailure {
        RPCFailure(code: "lease error", message: message, info: ["type": .string(type)])
    }
}
