import DependencyEngine
import HoldfastResources
import Leases
import RPC

extension Facade {
    /// `Lease` version 1, with which clients use leases. Most calls have a list of items, and each item gets its own
    /// outcome.
    static let lease = Facade(
        name: "Lease",
        version: 1,
        audience: .users,
        role: .user,
        methods: [
            "Claim": .operations(knowing: LeaseItem.claimFields) { item, _ throws(RPCFailure) in
                try item.claim()
            },
            "Extend": .operations(
                knowing: ["holder", "instance", "token", "duration-ms"]
            ) { item, _ throws(RPCFailure) in
                .extend(item.key, holder: try item.holder(), milliseconds: try item.duration())
            },
            "Revoke": .operations(
                knowing: ["holder", "instance", "token", "force"]
            ) { item, _ throws(RPCFailure) in
                .revoke(
                    item.key,
                    holder: item.fields.raw("holder") == nil && item.fields.raw("instance") == nil
                        ? nil : try item.holder(),
                    force: try item.fields.flag("force") ?? false
                )
            },
            "Pin": .operations(knowing: ["entity"]) { item, call throws(RPCFailure) in
                .pin(item.key, entity: try item.entity(of: call.client))
            },
            "Unpin": .operations(knowing: ["entity", "force"]) { item, call throws(RPCFailure) in
                // With `force`, remove all pins of the lease, not only the pin of one entity.
                let isForced = try item.fields.flag("force") ?? false
                return .unpin(item.key, entity: isForced ? nil : try item.entity(of: call.client))
            },
            "Resolve": .operations(knowing: [], isQuery: true) { item, _ throws(RPCFailure) in
                .resolve(item.key, try item.queriedOperation(), notAfter: try item.queriedNotAfter())
            },
            "Check": .task(.scan) { call async throws(RPCFailure) in try await LeaseReads.check(call) },
            "List": .task(.scan) { call async throws(RPCFailure) in try await LeaseReads.list(call) },
            "History": .task(.scan) { call async throws(RPCFailure) in try await LeaseReads.history(call) },
            "Wait": .callback(isWait: true) { call, reply throws(RPCFailure) in try LeaseReads.wait(call, reply) },
            "Watch": .task(.wait) { call async throws(RPCFailure) in try await LeaseReads.watch(call) },
        ]
    )
}

extension Facade.Method {
    /// Creates a method that converts each item of a call into one operation. Invalid items get an error as their
    /// result. The operations of the other items are still performed.
    ///
    /// - Parameters:
    ///   - known: the allowed fields of an item, in addition to those that every item can have.
    ///   - isQuery: true for `Resolve`, which asks for the outcome of an earlier operation. The fields `operation-id`
    ///     and `not-after-ms` of an item then describe the earlier operation, not the new one.
    ///   - command: creates the command of an operation from an item.
    fileprivate static func operations(
        knowing known: Set<String>,
        isQuery: Bool = false,
        _ command: @escaping @Sendable (LeaseItem, FacadeCall) throws(RPCFailure) -> LeaseCommand
    ) -> Self {
        let known = known.union(["operation-id", "not-after-ms"])
        return .callback { call, reply throws(RPCFailure) in
            let bulk = try BulkParameters(call.parameters)
            let globalTime = call.services.globalTime
            let (operations, invalid) = InvalidItems.decode(bulk.items) { value throws(RPCFailure) in
                let item = try LeaseItem(value, knowing: known, model: call.model)
                return LeaseOperation(
                    id: (isQuery ? nil : try item.operationID()) ?? call.client.operationIDs.next(),
                    notAfter: isQuery ? .zero : try item.notAfter(now: globalTime),
                    command: try command(item, call),
                    token: try item.fields.token()
                )
            }
            try call.client.authorize(operations, raft: call.services.raft.current)
            call.services.perform(
                operations,
                invalid,
                by: call.client,
                timeout: bulk.timeout,
                cancellation: call.cancellation,
                reply
            )
        }
    }
}

extension APIServices {
    /// Performs operations that are already authorized, and replies with the outcomes of all items.
    func perform(
        _ operations: [LeaseOperation],
        _ invalid: InvalidItems = InvalidItems(),
        by client: APIClient,
        timeout: Duration,
        cancellation: CancellationToken,
        _ reply: RPCReply
    ) {
        // Check the kind first, because the call of `includes` copies the operation.
        let isAudited = operations.indices.contains {
            !operations[$0].kind.requestsLease && AuditLog.includes(operations[$0])
        }
        let isBrief = client.wantsBriefResults
        let call = LeaseCall(operations: operations, timeout: timeout, cancellation: cancellation) {
            operations,
            outcomes in
            // Do not encode the response or log here, because the current thread is often Raft's event loop, which must
            // not be blocked. The closure runs later, on the event loop of the connection.
            let result = RPCResult.writing { text in
                text.writeResults(
                    operations.indices,
                    invalid,
                    globalTime: self.globalTime,
                    lastID: self.currentIdentity.lastID
                ) {
                    $0.writeOutcome(outcomes[$1], of: operations[$1], isBrief: isBrief)
                }
            }
            guard isAudited else { return reply.complete(.success(result)) }
            Task(executorPreference: ReadExecutor.short) {
                self.audit.record(operations, outcomes, client)
                reply.complete(.success(result))
            }
        }
        if client.quota == nil { self.perform(call) } else { self.performInParts(call) }
    }
}
