/// Identifies a `Tenure`. No number is used twice.
typealias TenureID = Int

/// The time for which one worker holds a permit, such as a lease. It ends as soon as that worker must stop.
struct Tenure: Sendable {
    let holder: ManifoldID
    /// The covered jobs whose work is done. They no longer use their inputs, so they do not stop with them.
    var finishedJobs: Set<ManifoldID> = []
}

extension EngineMachine {
    /// Records that a worker has got its permit. A job gives up its permit before it is ready, so it covers nothing.
    mutating func beginTenure(of id: ManifoldID) {
        guard !self.nodes[id].isJob else { return }
        self.lastTenure += 1
        self.tenures[self.lastTenure] = Tenure(holder: id)
        self.nodes[id].ownTenure = self.lastTenure
    }

    /// Returns the tenures that cover a new worker: those of the providers whose outputs it receives.
    func inheritedTenures(of id: ManifoldID) -> [TenureID] {
        guard !self.tenures.isEmpty else { return [] }
        var all: [TenureID] = []
        for input in self.nodes[id].inputs where input.isInUse {
            all.appendNew(self.nodes[input.provider].tenures)
            if let own = self.nodes[input.provider].ownTenure { all.appendNew([own]) }
        }
        return all
    }

    /// Ends the tenure of a worker that must stop or has ended, if it has one, and withdraws the results of its jobs.
    mutating func endTenure(of id: ManifoldID) {
        guard let tenure = self.nodes[id].ownTenure.take().flatMap({ self.tenures.removeValue(forKey: $0) }) else {
            return
        }
        for job in tenure.finishedJobs.sorted() {
            self.requestStop(job, self.state == .running ? .inputStopped(id) : .shutdown)
            if self.nodes[job].isManualJob { self.waitForRequest(job) }
        }
    }
}

extension [TenureID] {
    /// Appends those of `others` that the array does not contain yet.
    mutating func appendNew(_ others: [TenureID]) {
        for other in others where !self.contains(other) { self.append(other) }
    }
}
