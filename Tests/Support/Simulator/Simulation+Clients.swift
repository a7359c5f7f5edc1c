import HoldfastConsensus
import HoldfastLeases
import HoldfastUtilities

/// The simulated clients. They send random operations, for example claims. If a client receives no result, it sends the
/// operation again.
extension Simulation {
    /// Wakes a client up. If it has a current operation without an outcome, it sends this operation again, or gives up
    /// after six attempts. Otherwise it begins a new operation, unless the run is about to end.
    func wake(_ index: Int, _ wake: Int) throws(Violation) {
        guard self.clients[index].wake == wake else { return }
        if let current = self.clients[index].current {
            guard current.attempts < 6 else { return try self.giveUp(index) }
        } else {
            guard self.now < self.quietAt else { return }
            guard self.now >= self.silentUntil else {
                return self.sleep(index, self.silentUntil - self.now + self.random.pick(0...400))
            }
            self.begin(index)
        }
        guard var current = self.clients[index].current else { return }
        current.attempts += 1
        self.clients[index].current = current
        if !self.random.chance(permille: self.faults.loss / 2) {
            let waiting = SimulatedController.ClientOperation(client: index, operation: current.operation)
            self.queue.schedule(.request(current.target, waiting), at: self.arrival())
        }
        // Choose a random controller for the next attempt.
        self.clients[index].current?.target = self.randomMember()
        // If the cluster is always slow, wait longer. Otherwise, the client gives up before any answer can arrive.
        self.sleep(index, self.random.pick(300...1500) + 4 * self.options.slowness.commitTime)
    }

    private func begin(_ index: Int) {
        let local = self.clients[index].clock.reading(at: self.now)
        self.clients[index].leases.removeAll { $0.until <= local }
        let unresolved = self.clients[index].unresolved
        self.clients[index].unresolved = nil
        let command =
            unresolved.flatMap { lost in lost.command.key.map { .resolve($0, lost.id, notAfter: lost.notAfter) } }
            ?? self.command(of: index)
        if case .revoke(let key, let holder?, _) = command {
            // When a session ends, all leases in it end too.
            let ended = self.clients[index].leases.filter { $0.key == key || key.isSession && $0.sessionVersion != nil }
            self.clients[index].leases.removeAll { lease in ended.contains { $0.key == lease.key } }
            self.leases.holders.remove(key, holder)
            for lease in ended { self.leases.holders.remove(lease.key, holder) }
        }
        self.clients[index].operations += 1
        let id = OperationID(high: UInt64(index), low: self.clients[index].operations)
        // Use the same `notAfter` for all attempts of an operation. The state stores the result only until shortly
        // after `notAfter`. If a later attempt had a later `notAfter`, it could be applied again after the result has
        // been removed.
        let notAfter = self.clients[index].globalTime.advanced(byMilliseconds: self.random.pick(3_000...20_000))
        self.clients[index].current = SimulatedClient.Current(
            operation: LeaseOperation(id: id, notAfter: notAfter, command: command),
            firstSent: local,
            target: self.randomMember(),
            resolves: unresolved
        )
    }

    private func command(of index: Int) -> LeaseCommand {
        let client = self.clients[index]
        let wanted = self.keys.prefix(self.faults.wantedLeases)
        let key = wanted[self.random.below(wanted.count)]
        let own = client.leases.map(\.key).first(where: wanted.contains) ?? client.leases.first?.key ?? key
        let duration = self.random.pick(2_000...8_000)
        if index == 8, self.leases.globalTime < self.leases.grantsBegin, self.random.chance(permille: 300) {
            return .changeRestoration(.open(waitMilliseconds: self.random.pick(0...2_000)))
        }
        if index == 8, self.beginsRestored, self.now < self.healAt / 2, self.random.chance(permille: 50) {
            return .changeRestoration(.close(rival: [Restoration.Predecessor(address: "rival", peerAddress: nil)]))
        }
        if index == 9, self.options.seed.isMultiple(of: 2), self.random.chance(permille: 100) {
            let account = StoredAccount.active(.user, tokenHash: "\(client.operations)", models: [0])
            let version = self.leases.accounts.version
            return self.random.chance(permille: 200)
                ? .changeAccount(key.name, to: account, version: version)
                : .rotateToken(key.name, to: account, oldHash: "old", milliseconds: duration, version: version)
        }
        // The first three clients also use a session (a lease that keeps all their other leases alive), if they have an
        // instance id.
        if index < 3, let instance = client.name.instance {
            let session = LeaseKey(namespace: LeaseNamespace.session, model: key.model, name: instance)
            switch self.random.below(100) {
            case 0..<45 where client.leases.contains { $0.key == session }:
                return .extend(session, holder: client.name, milliseconds: duration)
            case 0..<45: return .claim(session, holder: client.name, milliseconds: duration)
            case 45..<48: return .revoke(session, holder: client.name, force: false)
            case 48..<70: return .claim(key, holder: client.name, milliseconds: 0)
            case 70..<85: return self.candidate(key, client.name, milliseconds: 0)
            default: break
            }
        }
        switch self.random.below(100) {
        case 0..<66 where !client.leases.isEmpty: return .extend(own, holder: client.name, milliseconds: duration)
        case 66..<69 where !client.leases.isEmpty: return .revoke(own, holder: client.name, force: false)
        case 69..<71: return .pin(own, entity: client.name.name)
        case 71..<76: return .unpin(own, entity: client.name.name)
        case 76..<80 where index == 0: return .unpin(key, entity: nil)
        case 86..<92: return self.candidate(key, client.name, milliseconds: duration)
        case 80..<86 where index == 0: return .revoke(key, holder: nil, force: self.random.chance(permille: 300))
        default: return .claim(key, holder: client.name, milliseconds: duration)
        }
    }

    func candidate(_ key: LeaseKey, _ holder: Holder, milliseconds: UInt64) -> LeaseCommand {
        .candidate(
            key,
            holder: holder,
            milliseconds: milliseconds,
            priority: UInt8(self.random.below(3)),
            requestsHandover: self.random.chance(permille: 300)
        )
    }

    func reply(_ index: Int, _ id: OperationID, _ reply: Reply) throws(Violation) {
        self.clients[index].globalTime = max(self.clients[index].globalTime, reply.globalTime)
        guard let current = self.clients[index].current, current.operation.id == id else { return }
        switch reply.outcome {
        case .applied(.expired):
            self.clients[index].current = nil
            if current.resolves != nil {
                self.clients[index].unresolved = current.resolves
            } else {
                // Count the operation as never applied. `expired` means that the lease state has no result for the
                // operation, and that it cannot have deleted one yet. If it may have deleted the result, it returns
                // `forgotten` instead.
                self.report.totals[.never] += 1
                try self.leases.reportedNever(current.operation.id, byState: true)
            }
            self.sleep(index, self.random.pick(20...400))
        case .applied(.resolved(.forgotten)) where current.resolves == nil:
            try self.giveUp(index)
        case .applied(let result):
            self.report.totals[.applied] += 1
            if self.now >= self.healAt + 3000 { self.appliedAfterHeal += 1 }
            self.clients[index].current = nil
            if case .granted(let grant) = result { try self.hold(index, current, grant) }
            self.sleep(index, self.random.pick(20...400))
        case .never:
            self.clients[index].current?.rejections += 1
            // Half of the clients give up if their first attempt is rejected. This tests that a rejected operation is
            // never applied later.
            if index % 2 == 1, current.attempts == 1 { return try self.giveUp(index) }
            self.sleep(index, self.random.pick(20...150))
        case .unknown: self.sleep(index, self.random.pick(20...150))
        }
    }

    /// Makes a client act as the holder of a lease that it was granted.
    ///
    /// The granted time counts from the client's first attempt, on the client's own clock. This clock can be up to 1 %
    /// slower than the leader's. So the client uses only 99 % of the granted time, and stops another 250 ms earlier.
    private func hold(_ index: Int, _ current: SimulatedClient.Current, _ grant: Grant) throws(Violation) {
        let client = self.clients[index]
        guard let key = current.operation.command.key else { return }
        let trusted = grant.remainingMilliseconds * 99 / 100
        guard trusted > 250 else { return }
        let until =
            self.options.sabotage == .carelessHolder
            ? client.clock.reading(at: self.now) + grant.remainingMilliseconds : current.firstSent + trusted - 250
        guard until > client.clock.reading(at: self.now) else { return }
        self.clients[index].leases.removeAll { $0.key == key }
        let version =
            current.operation.kind.requestsLease && !current.operation.needsRenewal ? grant.sessionVersion : nil
        self.clients[index].leases.append(
            SimulatedClient.HeldLease(key: key, until: until, token: grant.token, sessionVersion: version)
        )
        try self.leases.hold(key, grant, until: client.clock.time(of: until), now: self.now)
        guard key.isSession else { return }
        // The session was extended, so the client may also use each lease in the session for longer. Skip the leases
        // that were confirmed under another version of the session. A new version means that the session has lost some
        // lease, so the client must claim those leases again.
        for (position, lease) in self.clients[index].leases.enumerated() where lease.sessionVersion != nil {
            guard lease.sessionVersion == grant.sessionVersion || self.options.sabotage == .ignoreSessionVersion else {
                continue
            }
            self.clients[index].leases[position].until = max(lease.until, until)
            let confirmed = Grant(holder: grant.holder, token: lease.token, remainingMilliseconds: 0)
            try self.leases.hold(lease.key, confirmed, until: client.clock.time(of: until), now: self.now)
        }
    }

    private func giveUp(_ index: Int) throws(Violation) {
        guard let current = self.clients[index].current else { return }
        self.clients[index].current = nil
        if current.rejections == current.attempts {
            self.report.totals[.never] += 1
            if current.resolves == nil { try self.leases.reportedNever(current.operation.id, byState: false) }
        } else {
            self.report.totals[.unknown] += 1
        }
        if let unresolved = current.resolves {
            self.clients[index].unresolved = unresolved
        } else if current.rejections < current.attempts, current.operation.command.key != nil {
            self.clients[index].unresolved = current.operation
        }
        self.sleep(index, self.random.pick(20...400))
    }

    private func sleep(_ index: Int, _ milliseconds: UInt64) {
        self.clients[index].wake += 1
        self.queue.schedule(.client(index, wake: self.clients[index].wake), at: self.now + milliseconds)
    }
}
