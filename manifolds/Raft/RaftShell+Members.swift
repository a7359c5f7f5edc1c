import HoldfastConsensus
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import Logging
import NIOCore
import NIOPosix

// Changes the members of the cluster, and reports on them.

extension RaftShell {
    func changeMembers(_ change: MemberChange, _ completion: @escaping (MemberChangeFailure?) -> Void) {
        guard !self.isClosed, self.node.status.role == .leader else { return completion(.notLeader) }
        self.lastChangeTag += 1
        self.memberChanges[self.lastChangeTag] = completion
        self.handle(.changeMembers(change, tag: self.lastChangeTag))
    }

    func failMemberChanges() {
        for completion in exchange(&self.memberChanges, with: [:]).values { completion(.unknown) }
    }

    /// If the committed list of the cluster's members has changed, logs the new list and passes it to `membersChanged`.
    func publishMembers() {
        let committed = self.node.appliedConfiguration
        guard committed.lastID != 0, committed != self.members else { return }
        self.members = committed
        let list = committed.servers.map { "\($0.id)\($0.isVoter ? "" : " (standby)")" }.joined(separator: ", ")
        self.parts.logger.notice("the controllers of the cluster are \(list)", metadata: ["event": "members-changed"])
        self.parts.membersChanged(committed)
    }

    /// Measures how far the other controllers are behind this leader, and logs those that do not keep up.
    func reportLag() {
        let commit = self.node.status.commitIndex
        var stored: [UInt64: LogIndex] = [:]
        for server in self.node.configuration.servers where server.id != self.node.server.id {
            stored[server.id.rawValue] = self.node.matchIndex(of: server.id)
        }
        self.parts.meter.measured(lag: stored.mapValues { commit - min($0, commit) })
        let (behind, recovered) = self.lag.update(stored, commit: commit, now: .sinceBoot())
        for id in behind {
            self.parts.logger.warning(
                "controller \(id) is more than 10 s behind: check that it runs, and its disk and network",
                metadata: ["event": "controller-behind", "peer": "\(id)"]
            )
        }
        for id in recovered {
            self.parts.logger.notice(
                "controller \(id) has caught up",
                metadata: ["event": "controller-caught-up", "peer": "\(id)"]
            )
        }
    }
}

/// Finds the controllers that have not stored an entry ten seconds after it was committed.
struct LagReports {
    private var last: (commit: LogIndex, time: Uptime)?
    private var behind: Set<UInt64> = []

    /// Returns the controllers that have fallen behind or have caught up since the last call.
    ///
    /// - Parameter stored: the last index of each other controller. Empty if this controller is not the leader.
    mutating func update(_ stored: [UInt64: LogIndex], commit: LogIndex, now: Uptime) -> (
        behind: [UInt64], recovered: [UInt64]
    ) {
        guard !stored.isEmpty, let last = self.last else {
            self.last = stored.isEmpty ? nil : (commit, now)
            self.behind = []
            return ([], [])
        }
        guard now >= last.time + .seconds(10) else { return ([], []) }
        self.last = (commit, now)
        let old = exchange(&self.behind, with: Set(stored.filter { $0.value < last.commit }.keys))
        return (self.behind.subtracting(old).sorted(), old.subtracting(self.behind).intersection(stored.keys).sorted())
    }
}

struct RaftAdministrator: RaftAdministration {
    let mailbox: RaftMailbox
    let identity: ControllerIdentity
    let snapshots: NIOThreadPool
    let store: any LogStore

    func add(address: String, peerAddress: String?) async throws(AdministrationError) {
        try await self.change(.add(address: address, peerAddress: peerAddress ?? ""))
    }

    func remove(_ id: UInt64, isConfirmed: Bool) async throws(AdministrationError) {
        try await self.change(.remove(ServerID(id), isConfirmed: isConfirmed))
    }

    func isReachable(_ id: UInt64) async -> Bool {
        await self.ask(otherwise: false) { shell, done in done(shell.node.isReachable(ServerID(id), now: shell.now)) }
    }

    private func change(_ kind: MemberChange.Kind) async throws(AdministrationError) {
        let members = self.identity.members.current
        let addresses = Dictionary(
            uniqueKeysWithValues: members.controllers.map { (ServerID($0.id), $0.peerAddress ?? "") }
        )
        let change = MemberChange(kind, peerAddresses: addresses)
        switch await self.ask(otherwise: .notLeader, { shell, done in shell.changeMembers(change, done) })
            as MemberChangeFailure?
        {
        case nil: return
        case .notLeader, .busy: throw .tryAgain("the leader is busy with another change")
        case .removesLeader:
            try await self.transferLeadership(to: nil)
            throw .tryAgain("the controller must transfer its leadership first")
        case .refused(let reason): throw .refused(reason)
        case .unknown: throw .unknown
        }
    }

    func transferLeadership(to id: UInt64?) async throws(AdministrationError) {
        let target = id.map(ServerID.init)
        let refusal: TransferRefusal? = await self.ask(otherwise: nil) { shell, done in
            if let refusal = shell.node.transferRefusal(to: target, now: shell.now) { return done(refusal) }
            shell.handOver(.transferLeadership(to: target)).assumeIsolated().whenComplete { _ in
                // Call `done` in a later task of the event loop, so that the caller sees the new Raft status. That
                // status is published only at the end of the current event.
                shell.parts.eventLoop.assumeIsolated().execute { done(nil) }
            }
        }
        let name = id.map { "controller \($0)" } ?? "any follower"
        switch refusal {
        case nil: return
        case .onlyVoter:
            throw .refused(
                "the leader has no followers until three controllers run: see 'Add a controller' in maintenance.md"
            )
        case .unknownTarget: throw .refused("no other controller has this id: choose a follower from 'holdfast status'")
        case .standby: throw .tryAgain("\(name) is a standby until it has received the log")
        case .unreachable: throw .tryAgain("the leader cannot reach \(name)")
        case .tooSoon:
            throw .tryAgain(
                "no follower has taken over the leadership yet: 'holdfast status' shows slow disks and broken links"
            )
        }
    }

    func backup(includingUncommitted: Bool) async -> StateBackup? {
        let copy = await self.ask(otherwise: nil as (FrozenState, [Entry], LogIndex, Term)?) { shell, done in
            let applied = shell.node.status.appliedIndex
            let last = includingUncommitted ? shell.node.log.lastIndex : applied
            // Return nil if the log lacks the entries that follow the last applied one. That is the case while a
            // snapshot from the leader is being installed.
            guard let term = shell.node.log.term(at: last), shell.node.log.firstIndex <= applied + 1 else {
                return done(nil)
            }
            done(
                (
                    shell.node.machine.frozen, (applied..<last).compactMap { shell.node.log.entry(at: $0 + 1) }, last,
                    term
                )
            )
        }
        guard let (state, entries, index, term) = copy else { return nil }
        return try? await self.snapshots.runIfActive {
            var state = state
            if !entries.isEmpty {
                var latest = try LeaseState(decoding: state.encodedSnapshot())
                // Skip entries that cannot be decoded, so that the others can still be recovered.
                for (position, var entry) in zip((index + 1 - LogIndex(entries.count))..., entries)
                where entry.kind == .command {
                    if entry.payload.isEmpty {
                        guard let stored = try self.store.loadEntries(position..<position + 1).first,
                            stored.term == entry.term
                        else { throw RaftError(description: "the log has changed") }
                        entry = stored
                    }
                    _ = try? latest.apply(entry: entry.payload, answering: false)
                }
                state = latest.frozen
            }
            return StateBackup(state, members: self.identity.controllers, index: index, term: term)
        }
    }

    /// Runs `body` on Raft's event loop, and returns the value that it passes to its second argument. Returns
    /// `otherwise` if Raft has stopped.
    private func ask<Value: Sendable>(
        otherwise: Value,
        _ body: @escaping @Sendable (RaftShell, @escaping (Value) -> Void) -> Void
    ) async -> Value {
        await withCheckedContinuation { continuation in
            if !self.mailbox.post({ body($0) { continuation.resume(returning: $0) } }) {
                continuation.resume(returning: otherwise)
            }
        }
    }
}

extension Members {
    init(_ configuration: ClusterConfiguration) {
        let controllers = configuration.servers.map {
            ClusterController(
                id: $0.id.rawValue,
                address: $0.address,
                peerAddress: $0.peerAddress.isEmpty ? nil : $0.peerAddress
            )
        }
        self.init(controllers: controllers, lastID: configuration.lastID == 0 ? nil : configuration.lastID)
    }
}
