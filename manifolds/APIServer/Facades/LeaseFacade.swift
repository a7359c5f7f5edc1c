import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastRPC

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
                let entity = try item.entity(of: call.client)
                return .unpin(item.key, entity: isForced ? nil : entity)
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
        knowing known: [String],
        isQuery: Bool = false,
        _ command: @escaping @Sendable (LeaseItem, FacadeCall) throws(RPCFailure) -> LeaseCommand
    ) -> Self {
        let known = known + ["operation-id", "not-after-ms"]
        return .callback { call, reply throws(RPCFailure) in
            let bulk = try BulkParameters(call.parameters)
            let globalTime = call.services.globalTime
            var hasRejectedTimeLimit = false
            var foreignRevokes: Set<OperationID> = []
            var (operations, invalid) = InvalidItems.decode(bulk.items) { value throws(RPCFailure) in
                let item = try LeaseItem(value, knowing: known, models: call.client.models)
                let operation = LeaseOperation(
                    id: (isQuery ? nil : try item.operationID()) ?? call.client.operationIDs.next(),
                    notAfter: isQuery ? .zero : try item.notAfter(),
                    command: try command(item, call),
                    token: try item.fields.token()
                )
                if operation.kind == .revoke, item.lacksPrivatePart { foreignRevokes.insert(operation.id) }
                // Reject an operation whose `notAfter` is too far in the future. If this controller has no global time
                // yet, skip the check. The replicas still check `notAfter` when they apply the operation.
                guard let globalTime, operation.notAfter > globalTime.horizon else { return operation }
                hasRejectedTimeLimit = true
                throw .timeLimitTooLate(now: globalTime)
            }
            if hasRejectedTimeLimit, call.replicaDelay == nil { throw .needsCurrentReplica }
            try call.client.checkRole(for: operations)
            if !foreignRevokes.isEmpty {
                guard call.replicaDelay != nil else { throw .needsCurrentReplica }
                guard let raft = call.services.raft.current else { throw .tryAgain(Rejection(.tryAgain)) }
                for index in operations.indices where foreignRevokes.contains(operations[index].id) {
                    let newID = call.client.operationIDs.next()
                    operations[index] = raft.read { $0.operatorsRevoke(for: operations[index], queryID: newID) }
                }
            }
            try call.perform(operations, invalid, timeout: bulk.timeout - (call.replicaDelay ?? .zero), reply)
        }
    }
}

extension FacadeCall {
    /// Authorizes and performs operations that the client's role permits, and replies with the outcomes of all items.
    fileprivate func perform(
        _ operations: [LeaseOperation],
        _ invalid: InvalidItems,
        timeout: Duration,
        _ reply: RPCReply
    ) throws(RPCFailure) {
        let (client, services) = (self.client, self.services)
        let reserved: Usage
        do { reserved = try client.authorize(operations, raft: services.raft.current) } catch {
            throw self.replicaDelay == nil && !error.isTemporary ? .needsCurrentReplica : error
        }
        let isAudited = operations.contains(where: AuditLog.includes)
        self.perform(operations, timeout: timeout) { operations, outcomes in
            client.quota.endReservation(reserved, after: outcomes)
            // Do not encode the response or log here, because the current thread is often Raft's event loop, which must
            // not be blocked. The closure runs later, on the event loop of the connection.
            let result = RPCResult.writing { text in
                let now: GlobalTime? = services.globalTime
                let sharesRenewals: Bool = services.raft.current?.read { $0.sharesRenewals } == true
                text.writeResults(
                    operations.indices,
                    invalid,
                    globalTime: now,
                    lastID: services.currentIdentity.lastID,
                    // Send the leader's address, so that the client can send later calls directly to the leader. Send
                    // it only to clients that have asked for brief results. These are the client libraries, and no
                    // other client uses the address. Omit the address for lease extensions, which run in the background
                    // and need not be fast.
                    leader: client.wantsBriefResults && operations.first?.kind != .extend ? services.otherLeader : nil
                ) {
                    $0.writeOutcome(
                        outcomes[$1],
                        of: operations[$1],
                        isBrief: client.wantsBriefResults,
                        now: sharesRenewals ? now : nil
                    )
                }
            }
            guard isAudited else { return reply.complete(.success(result)) }
            Task(executorPreference: client.quota.shortExecutor) {
                services.audit.record(operations, outcomes, client)
                reply.complete(.success(result))
            }
        }
    }

    /// Passes operations that are already authorized to the lease manager; see `LeaseCall`.
    func perform(
        _ operations: [LeaseOperation],
        timeout: Duration,
        completion: @escaping @Sendable ([LeaseOperation], [OperationOutcome]) -> Void
    ) {
        self.services.perform(
            LeaseCall(
                operations: operations,
                account: self.client.quota.id,
                caller: self.client.nextCaller(),
                timeout: timeout,
                cancellation: self.cancellation,
                completion: completion
            )
        )
    }
}
