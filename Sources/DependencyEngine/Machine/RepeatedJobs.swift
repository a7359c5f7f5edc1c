/// The jobs that must run again after a change of the graph.
///
/// These jobs wait until the workers that the change stops have ended. If a job started earlier, it could still read
/// the outdated value of such a worker through a deferred handle.
struct RepeatedJobs: Sendable {
    private var delays: [Int: (jobs: [ManifoldID], workerCount: Int)] = [:]
    private var lastDelay = 0
    private var delaysByWorker: [ManifoldID: [Int]] = [:]
    private var delayCountByJob: [ManifoldID: Int] = [:]

    func isDelayed(_ job: ManifoldID) -> Bool { self.delayCountByJob[job] != nil }

    mutating func delay(_ jobs: [ManifoldID], untilEndOf workers: [ManifoldID]) {
        guard !jobs.isEmpty, !workers.isEmpty else { return }
        self.lastDelay += 1
        self.delays[self.lastDelay] = (jobs, workers.count)
        for worker in workers { self.delaysByWorker[worker, default: []].append(self.lastDelay) }
        for job in jobs { self.delayCountByJob[job, default: 0] += 1 }
    }

    /// Records the end of a worker, and returns the jobs that no longer wait.
    mutating func workerEnded(_ worker: ManifoldID) -> [ManifoldID] {
        var due: [ManifoldID] = []
        for number in self.delaysByWorker.removeValue(forKey: worker) ?? [] {
            self.delays[number]?.workerCount -= 1
            guard self.delays[number]?.workerCount == 0 else { continue }
            for job in self.delays.removeValue(forKey: number)?.jobs ?? [] {
                self.delayCountByJob[job]? -= 1
                if self.delayCountByJob[job] == 0 { due.append(job) }
            }
        }
        for job in due { self.delayCountByJob[job] = nil }
        return due
    }
}
