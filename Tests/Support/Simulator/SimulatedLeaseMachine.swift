package import HoldfastConsensus
package import HoldfastLeases

/// The replicated state machine of a simulated controller. It contains a real `LeaseState`.
package struct SimulatedLeaseMachine: ReplicatedStateMachine {
    /// What a controller returns when it has applied one log entry. It must be the same on every controller.
    package struct Output: Hashable, Sendable {
        package var results: [OperationResult]
        package var events: [LeaseEvent]
        /// The global time after the entry.
        package var globalTime: GlobalTime
    }

    package private(set) var state = LeaseState()
    private let sabotage: Sabotage?

    package init(seed: UInt64 = 0, sabotage: Sabotage? = nil) {
        self.sabotage = sabotage
        self.state.beginCluster(cursorBase: seed % 2, salt: seed)
    }

    package var size: Int { self.state.count }

    package mutating func apply(_ payload: [UInt8], needsResults: Bool) throws(UnknownFormat) -> Output {
        do {
            // Ignore `needsResults`. All controllers return results, so that the simulation can compare them.
            let (results, events) = try self.applySabotaged(payload)
            return Output(results: results, events: events, globalTime: self.state.globalTime)
        } catch {
            throw UnknownFormat("\(error)")
        }
    }

    package func isAwaited(_ output: Output, isLatest: Bool) -> Bool { output.events.areAwaited(isLatest: isLatest) }

    package func encodedSnapshot() -> [UInt8] { self.state.encodedSnapshot() }

    package func restored(from data: [UInt8]) throws -> LeaseState { try LeaseState(decoding: data) }

    package mutating func restore(_ state: LeaseState) { self.state = state }
}

// MARK: Sabotage

/// Adds the deliberate bugs in `Sabotage` that affect the lease state. Every controller has the same bug, so a
/// comparison of the controllers cannot detect it. Only the checks of the guarantees can.
extension SimulatedLeaseMachine {
    private typealias Applied = (results: [OperationResult], events: [LeaseEvent])

    private mutating func applySabotaged(_ payload: [UInt8]) throws(LeaseCodecError) -> Applied {
        guard let sabotage = self.sabotage else { return try self.state.apply(entry: payload) }
        var batch = try LeaseBatch(decoding: payload)
        switch sabotage {
        case .forgetResults:
            // Simulate a state that forgets results, by changing each operation's id in a way that depends on the log
            // entry. If a client repeats an operation in a later entry, the state then does not find the stored result.
            for index in batch.operations.indices { batch.operations[index].id.high += batch.clock.milliseconds << 16 }
        case .resolveOther:
            for index in batch.operations.indices {
                guard case .resolve(let key, var id, let notAfter) = batch.operations[index].command else { continue }
                id.high ^= 1 << 61
                batch.operations[index].command = .resolve(key, id, notAfter: notAfter)
            }
        case .ignoreDurationPercent: batch.durationPercent = 100
        case .grantHeld: return try self.applyGrantingAll(batch)
        case .expirePinned: try self.unpinExpired(batch.clock)
        case .forgetVote, .reportEarly, .hastyClock, .carelessHolder, .ignoreSessionVersion, .hurriedNever,
            .laggingClock, .failingProposals, .omitInstance, .forgetRelease, .claimWholeDuration, .keepController,
            .omitPings, .omitResolves, .omitConfirmations, .trustReplica, .ignoreDamage, .hastyUpgrade,
            .omitLeaderChecks, .keepLaterTime, .ignoreEntryRequests, .sleepThroughExpiries:
            break
        }
        return try self.state.apply(entry: batch.encoded())
    }

    /// Applies the operations of a log entry so that every claim succeeds. If another client holds the lease, this
    /// first revokes it.
    private mutating func applyGrantingAll(_ batch: LeaseBatch) throws(LeaseCodecError) -> Applied {
        var applied = try self.state.apply(
            entry: LeaseBatch(clock: batch.clock, operations: [], version: batch.version).encoded()
        )
        for operation in batch.operations {
            let entry = LeaseBatch(clock: batch.clock, operations: [operation], version: batch.version).encoded()
            var trial = self.state
            if case .held? = try trial.apply(entry: entry).results.first, let key = operation.command.key {
                try self.applySecretly(.revoke(key, holder: nil, force: true), like: operation)
            }
            let (results, events) = try self.state.apply(entry: entry)
            applied.results += results
            applied.events += events
        }
        return applied
    }

    /// Removes the pins of leases that end between the current global time and `clock`. So these leases expire when
    /// global time advances to `clock`.
    private mutating func unpinExpired(_ clock: GlobalTime) throws(LeaseCodecError) {
        for (key, lease) in self.state.allLeases where lease.isPinned && lease.end < clock {
            guard lease.end >= self.state.globalTime else { continue }
            let id = OperationID(high: .max, low: lease.token.rawValue)
            let unpin = LeaseOperation(id: id, notAfter: self.state.globalTime, command: .unpin(key, entity: nil))
            try self.applySecretly(unpin.command, like: unpin)
        }
    }

    /// Changes the state with a command that no client has sent. The results of the command are discarded.
    private mutating func applySecretly(
        _ command: LeaseCommand,
        like operation: LeaseOperation
    ) throws(LeaseCodecError) {
        var operation = operation
        operation.id.high ^= 1 << 62
        operation.command = command
        let batch = LeaseBatch(
            clock: self.state.globalTime,
            operations: [operation],
            version: self.state.formats.logEntry
        )
        _ = try self.state.apply(entry: batch.encoded())
    }
}
