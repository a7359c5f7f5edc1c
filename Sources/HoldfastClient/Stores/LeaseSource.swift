import HoldfastExternalPrograms
import HoldfastUtilities

/// Where `lease run`, elections and the programs of agents get their leases.
package enum LeaseSource: Sendable {
    case cluster(LeaseClient)
    case store(any LeaseStore)

    /// The most bytes of a holder's name and its value together, in a store.
    static let mostBytes = 510

    /// Returns the store that `ServiceLease.storeName` selects.
    package static func store(named name: String) throws(LeaseClientError) -> any LeaseStore {
        if PostgresURL(name) != nil { return try PostgresLeaseStore(url: name) }
        // Do not show the value, because a mistyped URL can contain a password.
        guard name == "kubernetes" else {
            throw LeaseClientError(
                .configuration,
                "HOLDFAST_LEASE_STORE is not valid: set it to kubernetes or to a URL that begins with postgres://, or remove it"
            )
        }
        return try KubernetesLeaseStore.inCluster()
    }

    package var client: LeaseClient? { if case .cluster(let client) = self { client } else { nil } }

    /// Claims a lease or one of its slots, and extends it until it is released; see `LeaseClient.hold`.
    package func hold(
        _ lease: Lease,
        slots: Int,
        as contender: Contender,
        waiting: Duration?,
        onWait: @escaping @Sendable (WaitReason) -> Void
    ) async throws -> HeldLease {
        switch self {
        case .cluster(let client):
            return try await client.hold(lease, slots: slots, as: contender, waiting: waiting, onWait: onWait)
        case .store(let store):
            try Self.checkForStore(lease, slots: slots, contender)
            return try await StoreRunner(lease, in: store, as: contender, waiting: waiting, onWait: onWait).hold()
        }
    }

    private static func checkForStore(_ lease: Lease, slots: Int, _ contender: Contender) throws(LeaseClientError) {
        let texts = contender.holder + (contender.value ?? "")
        let rules = [
            (
                contender.priority == 0 && !contender.requestsHandover,
                "priorities and handovers need holdfastd: remove them"
            ),
            (slots == 1, "slots need holdfastd: remove them"),
            (lease == Lease(lease.name), "namespaces and models of leases need holdfastd: remove them"),
            (ServiceLease.durations.contains(contender.duration), "the duration of a lease must be from 2 s to 24 h"),
            (!contender.holder.isEmpty && !lease.name.isEmpty, "a lease and its holder need a name"),
            (
                texts.utf8.count <= Self.mostBytes && texts.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7F },
                "the holder and the value can have at most \(Self.mostBytes) bytes together, and no control characters"
            ),
        ]
        if let (_, problem) = rules.first(where: { !$0.0 }) { throw LeaseClientError(.notValid, problem) }
    }

    /// Throws an error if this process was started by a `lease run` command or an agent that already holds one of the
    /// leases for it. Without this check, the process would wait for that lease forever.
    package func rejectNesting(_ leases: [Lease]) async throws {
        guard let tokens = LeaseEnvironment.outerTokens,
            let statuses = try? await self.check(leases.map { CheckRequest($0) }),
            let own = statuses.first(where: { tokens.split(separator: " ").contains("\($0.token ?? 0)") })
        else { return }
        throw LeaseClientError(
            .leaseHeld,
            "the lease \(own.lease) is held by the lease run or agent that has started this process: request it in only one of the two"
        )
    }

    /// Returns the status of each lease. A store knows only the recorded holder, who may have died.
    package func check(_ requests: [CheckRequest]) async throws -> [LeaseStatus] {
        switch self {
        case .cluster(let client): return try await client.check(requests)
        case .store(let store):
            var statuses: [LeaseStatus] = []
            for request in requests {
                try Self.checkForStore(request.lease, slots: 1, Contender())
                statuses.append(LeaseStatus(request, try await store.call { try await $0.read(request.lease.name) }))
            }
            return statuses
        }
    }

    /// Calls `body` with the current status of a lease, and again whenever its holder has changed.
    ///
    /// - Parameter onContact: called when a store stops answering, and when it answers again.
    package func follow(
        _ lease: Lease,
        onContact: (ClusterContact) -> Void = { _ in },
        _ body: @escaping @Sendable (LeaseStatus) -> Void
    ) async throws {
        switch self {
        case .cluster(let client): try await client.follow(lease) { body($0) }
        case .store(let store):
            let latest = Locked<LeaseStatus?>(nil)
            let report = { @Sendable (record: LeaseRecord?) in
                let status = LeaseStatus(CheckRequest(lease), record)
                if latest.withLock({ exchange(&$0, with: status) }) != status { body(status) }
            }
            // Calls that block would otherwise use more and more threads.
            let callCount = Locked(0)
            func call(within limit: Duration, _ body: @escaping @Sendable () async throws -> Void) async throws {
                guard callCount.withLock({ $0 < 2 }) else { return }
                callCount.withLock { $0 += 1 }
                try await store.call(within: limit) { _ in
                    defer { callCount.withLock { $0 -= 1 } }
                    try await body()
                }
            }
            var isLost: Bool = false
            while true {
                var (nextRound, isReading): (ContinuousClock.Instant, Bool) = (.now + .seconds(1), true)
                do {
                    let record: Locked<LeaseRecord??> = .init(nil)
                    try await call(within: LeaseClient.defaultTimeout) {
                        let current: LeaseRecord? = try await store.read(lease.name)
                        record.withLock { $0 = .some(current) }
                    }
                    isReading = false
                    if let current = record.withLock({ $0 }) {
                        if exchange(&isLost, with: false) { onContact(.regained) }
                        report(current)
                    }
                    // Only the next read shows whether a silent watch still works.
                    try await call(within: .seconds(15)) { try await store.watch(lease.name, onChange: report) }
                } catch let error where !error.endsWaitForStore {
                    if isReading, !exchange(&isLost, with: true) { onContact(.lost(error.readableText)) }
                    nextRound = max(nextRound, .now + (error.requestedDelay ?? .zero))
                }
                try await ClientLoop.deadlines.sleep(for: nextRound.timeLeft)
            }
        }
    }
}

extension LeaseStatus {
    fileprivate init(_ request: CheckRequest, _ record: LeaseRecord?) {
        self.init(request.lease)
        guard let record, let holder = record.holder else { return }
        (self.holder, self.instance, self.token, self.value) = (holder, record.instance, record.token, record.value)
        self.matches =
            request.holder ?? holder == holder && request.instance ?? record.instance == record.instance
            && request.token ?? record.token == record.token
    }
}

extension LeaseStore {
    /// Calls the store on another thread, and stops waiting for it after `limit` or after a cancellation.
    func call<Value: Sendable>(
        within limit: Duration = LeaseClient.defaultTimeout,
        _ body: @escaping @Sendable (Self) async throws -> Value
    ) async throws -> Value {
        let result = FirstResult<Value>()
        let task = Task.detached(executorPreference: StoreExecutor()) {
            do { result.complete(.success(try await body(self))) } catch { result.complete(.failure(error)) }
        }
        let timer = ClientLoop.deadlines.schedule(after: limit) {
            result.complete(.failure(LeaseClientError(.timedOut, "the store has not answered in time")))
        }
        defer {
            ClientLoop.deadlines.cancel(timer)
            task.cancelElsewhere()
        }
        return try await result.valueUnlessCancelled()
    }

    /// Extends or releases a lease that another process has held, if its record still names this instance. Tries again
    /// after errors, until `limit` has passed.
    package func act(for instance: String, on name: String, releases: Bool, within limit: Duration) async throws {
        try await self.call(within: limit) { store in
            var backoff = ExponentialBackoff(first: .milliseconds(50), longest: .seconds(1))
            while true {
                var delay = backoff.next(random: .random(in: 0...1))
                do {
                    guard let record = try await store.read(name), record.isHeld(by: instance) else { return }
                    if try await store.write(releases ? record.released : record, to: name) != nil { return }
                } catch let error where !error.endsWaitForStore {
                    delay = max(delay, min(error.requestedDelay ?? .zero, limit / 4))
                }
                try await ClientLoop.deadlines.sleep(for: delay)
            }
        }
    }
}
