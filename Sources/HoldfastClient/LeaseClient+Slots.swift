import HoldfastWire

extension Lease {
    /// Returns `count` leases, called *slots*, so that `count` holders can work at the same time. The slots are this
    /// lease, `NAME#2`, `NAME#3` and so on. All holders must use the same count.
    ///
    /// - Throws: `LeaseClientError` with the code `notValid` unless `count` is from 1 to 64.
    public func slots(_ count: Int) throws(LeaseClientError) -> [Lease] {
        guard (1...64).contains(count) else { throw LeaseClientError(.notValid, "the number of slots must be 1 to 64") }
        return (1...count).map {
            $0 == 1 ? self : Lease("\(self.name)#\($0)", namespace: self.namespace, model: self.model)
        }
    }
}

extension LeaseClient {
    /// Holds one of the slots of a lease, like `hold(_:as:waiting:onWait:)`. `HeldLease.lease` is the slot that was
    /// granted; see `Lease.slots(_:)`.
    ///
    /// - Throws: `LeaseClientError` or `CancellationError`. The code is `notValid` unless `count` is from 1 to 64.
    ///   After the time `waiting`, the code is `leaseHeld` if other holders have the slots, and otherwise `timedOut`.
    public func hold(
        _ lease: Lease,
        slots count: Int,
        as contender: Contender = Contender(),
        waiting: Duration? = nil,
        onWait: @escaping @Sendable (WaitReason) -> Void = { _ in }
    ) async throws -> HeldLease {
        try await self.holdAny(of: lease.slots(count), waiting: waiting, onWait: onWait) { slot, waiting, onWait in
            try await self.hold(slot, as: contender, waiting: waiting, onWait: onWait)
        }
    }

    /// Calls `hold` for the slots, and returns the first slot that is granted. Releases any other slots that are
    /// granted too.
    func holdAny(
        of slots: [Lease],
        waiting: Duration?,
        onWait: @escaping @Sendable (WaitReason) -> Void,
        hold:
            @escaping @Sendable (Lease, _ waiting: Duration?, _ onWait: @escaping @Sendable (WaitReason) -> Void)
            async throws -> HeldLease
    ) async throws -> HeldLease {
        guard slots.count > 1 else { return try await hold(slots[0], waiting, onWait) }
        let deadline = waiting.map { ContinuousClock.now + $0 }
        // First try the slots one at a time, without waiting. Claiming them all at once would briefly take several free
        // slots, and other clients would find none.
        var failure = LeaseClientError(.leaseHeld, "all \(slots.count) slots of \(slots[0]) are held")
        for slot in slots where failure.code == .leaseHeld {
            do { return try await hold(slot, .zero) { _ in } } catch let error as LeaseClientError
                where [.timedOut, .leaseHeld].contains(error.code)
            {
                if error.code == .timedOut { failure = error }
            }
        }
        if let deadline, deadline <= .now { throw failure }
        return try await withThrowingTaskGroup(of: HeldLease.self) { group in
            for slot in slots {
                group.addTask {
                    try await hold(slot, deadline?.timeLeft) {
                        if slot == slots[0] { onWait($0) }
                    }
                }
            }
            let first = await group.nextResult() ?? .failure(CancellationError())
            group.cancelAll()
            while let other = await group.nextResult() { _ = await (try? other.get())?.release() }
            return try first.get()
        }
    }

    /// Claims the slot that the holder already has, or else the first free slot. The slot stays held for the requested
    /// duration, even if this program ends.
    ///
    /// The outcome is `held` if other holders have all slots. After the outcome `unknown`, call `resolve` to find out
    /// the result before you claim again.
    ///
    /// - Throws: `LeaseClientError` or `CancellationError`. The code is `notValid` if the request has a priority or is
    ///   otherwise not valid, or if `count` is not from 1 to 64. Other codes mean that no controller accepted the call.
    public func claim(_ request: ClaimRequest, slots count: Int, timeout: Duration = LeaseClient.defaultTimeout)
        async throws -> LeaseResult
    {
        guard request.priority == nil else {
            throw LeaseClientError(.notValid, "a claim of a slot cannot have a priority: use hold(_:slots:)")
        }
        let own = try await self.slot(
            of: request.lease,
            count: count,
            heldBy: request.holder,
            instance: request.instance
        )
        var (request, remaining) = (request, try (own.map { [$0] } ?? []) + request.lease.slots(count))
        while true {
            (request.lease, request.operation) = (remaining.removeFirst(), OperationID())
            let result = try await self.claim(request, timeout: timeout)
            if result.outcome != .held || remaining.isEmpty { return result }
        }
    }

    /// Returns the slot that a holder has, so that it can be extended or revoked. Nil if the holder has none.
    ///
    /// - Throws: `LeaseClientError` or `CancellationError`. The code is `notValid` unless `count` is from 1 to 64. The
    ///   other errors are those of `check`.
    public func slot(of lease: Lease, count: Int, heldBy holder: String, instance: String? = nil) async throws -> Lease?
    {
        let holder = self.configuration.resolving(holder: holder)
        return try await self.check(lease.slots(count).map { CheckRequest($0) }).slot(
            heldBy: holder,
            instance: instance
        )
    }
}

extension [LeaseStatus] {
    /// Returns the slot that this holder has. If the holder has several slots, returns the one with the most time left.
    /// That can happen after the holder has waited for a slot, and the additional slots then expire within seconds.
    func slot(heldBy holder: String, instance: String?) -> Lease? {
        // Compare bytes, as the cluster does.
        let instance = PrivateInstance.shownPart(of: instance ?? "")
        let held = self.filter {
            $0.holder?.utf8.elementsEqual(holder.utf8) == true && ($0.instance ?? "").utf8.elementsEqual(instance.utf8)
        }
        return held.max { $0.expiresIn ?? .zero < $1.expiresIn ?? .zero }?.lease
    }
}
