import HoldfastUtilities

/// The task that calls `Engine.withValue` or `Engine.uninstall`, as far as stops can wait for it.
struct Borrower: Sendable {
    /// The worker that the task belongs to, and the worker whose `Engine` it calls.
    var workers: [ManifoldID] = []
    /// The manifolds whose values the task has on loan.
    var lenders: [ManifoldID] = []
}

/// The rules for loans. A loan counts as a user of the value.
extension EngineMachine {
    /// Records whether a new worker can borrow: it has the input `.engine`, or receives a value that may contain the
    /// engine.
    mutating func decideBorrowing(of id: ManifoldID) {
        var canBorrow: Bool = self.nodes[id].manifold?.needsEngine == true
        for input in self.nodes[id].inputs where self.nodes[input.provider].providesValue {
            if self.nodes[input.provider].canBorrow || self.nodes[input.provider].manifold?.needsEngine == true {
                canBorrow = true
            }
        }
        self.nodes[id].canBorrow = canBorrow
    }

    /// Whether a loan can begin now. A stopping worker lends its value only to the callers that a stop waits for, so
    /// that new requests cannot delay it without end.
    func canLend(_ id: ManifoldID, to borrower: Borrower) -> Bool {
        if self.nodes[id].isReady { return true }
        guard self.nodes[id].isPublished, !self.nodes[id].loans.areCancelled else { return false }
        // A server can call the engine of another worker, on a thread of its own. The engine cannot recognize the
        // server then. So all workers get the value while its stop waits for any worker that can borrow.
        return self.delaysStops(borrower) || !borrower.workers.isEmpty && self.stopping.groups.waitsForBorrowers(id)
    }

    /// Returns the manifold because of which a caller must not wait for the value of `id`, or nil if it may wait. That
    /// manifold is a standby, or `id` itself if `id` can restart only after the caller has ended.
    func obstacle(toLoanOf id: ManifoldID, to borrower: Borrower) -> ManifoldID? {
        var (missing, work) = (Set([id]), [id])
        while let next = work.popLast() {
            if self.nodes[next].isOff { return next }
            for input in self.nodes[next].inputs
            where input.kind.isRequiredAtStart && !self.nodes[input.provider].isReady {
                if missing.insert(input.provider).inserted { work.append(input.provider) }
            }
        }
        return self.stops(of: Array(missing), waitFor: borrower) ? id : nil
    }

    /// Whether any stop can be waiting for the caller.
    func delaysStops(_ borrower: Borrower) -> Bool {
        (borrower.workers + borrower.lenders).contains { !self.nodes[$0].isRunning }
    }

    /// Whether one of these manifolds cannot finish its stop, or cannot start again, until the caller has ended.
    func stops(of ids: [ManifoldID], waitFor borrower: Borrower) -> Bool {
        guard self.delaysStops(borrower) else { return false }
        var work = ids.filter { !self.nodes[$0].isRunning }
        var seen = Set(work)
        while let id = work.popLast() {
            if borrower.lenders.contains(id) { return true }
            if borrower.lenders.contains(where: self.stopping.groups.awaitedLenders(of: id).contains) { return true }
            if self.nodes[id].isStopping, borrower.workers.contains(id) { return true }
            let earlier = self.nodes[id].isStopRequested ? [] : self.stopping.orders.awaitedUsers(of: id)
            work += (self.receivers(of: id) + earlier).filter { seen.insert($0).inserted }
        }
        return false
    }

    mutating func beginLoan(of id: ManifoldID) {
        self.nodes[id].loans.count += 1
        self.loanCount += 1
        if self.stopping.groups.loanBegan(of: id) { self.limitLoans(of: id) }
    }

    mutating func endLoans(of id: ManifoldID, count: Int = 1) {
        self.nodes[id].loans.count -= count
        self.loanCount -= count
        guard self.nodes[id].loans.count == 0, !self.nodes[id].isRunning else { return }
        self.nodes[id].loans.limit = self.nodes[id].loans.areCancelled ? .cancelled(nil) : nil
        for member in self.stopping.groups.loansEnded(of: id) { self.askToStopInTurn(member) }
        self.continueWithoutUsers(id)
    }

    /// Called when a stopping worker no longer waits for other workers. Returns whether it must still wait for loans.
    /// If so, their time limit begins.
    mutating func waitForLoans(_ id: ManifoldID, includingGroup: Bool) -> Bool {
        self.limitLoans(of: id)
        let lenders = includingGroup ? self.stopping.groups.awaitedLenders(of: id) : []
        guard !lenders.isEmpty else { return self.nodes[id].loans.count > 0 }
        if self.stopping.groups.waitForLoans(id) { for lender in lenders.sorted() { self.limitLoans(of: lender) } }
        return true
    }

    private mutating func limitLoans(of id: ManifoldID) {
        guard self.nodes[id].loans.count > 0, self.nodes[id].loans.limit == nil else { return }
        self.nodes[id].loans.limit = .cancelsAt(
            self.timers.insert(id, at: self.now + self.nodes[id].stopDeadlines.graceful)
        )
    }

    mutating func loanTimeEnded(_ id: ManifoldID) {
        guard !self.nodes[id].loans.areCancelled else { return self.abandonLoans(of: id) }
        let problem = "a call of withValue still used its value after \(self.nodes[id].stopDeadlines.graceful)"
        self.report(.warning, id, reason: "cancels its loans", error: problem)
        self.nodes[id].stopError = problem
        self.stopFailed(id, problem)
        self.cancelLoans(of: id)
    }

    mutating func cancelLoans(of id: ManifoldID) {
        guard self.nodes[id].loans.count > 0, !self.nodes[id].loans.areCancelled else { return }
        self.nodes[id].loans.limit = .cancelled(
            self.timers.insert(id, at: self.now + self.nodes[id].stopDeadlines.cancelled)
        )
        self.actions.append(.cancelLoans(id))
    }

    /// Stops waiting for the loans that have not ended after their cancellation. They count as abandoned workers.
    mutating func abandonLoans(of id: ManifoldID) {
        let count = self.nodes[id].loans.count
        guard count > 0 else { return }
        let problem = "a call of withValue did not finish in time and may still run"
        self.nodes[id].abandoned.count += count
        self.nodes[id].stopError = problem
        self.report(.warning, id, reason: "abandons its loans", error: problem)
        self.actions.append(.abandonLoans(id))
        self.endLoans(of: id, count: count)
    }
}
