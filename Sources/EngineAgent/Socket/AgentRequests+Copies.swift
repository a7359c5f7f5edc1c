import DependencyEngine
import HoldfastUtilities
import HoldfastWire
import Logging

/// Replaces the copies of programs in turn, for a restart and for a reload.
extension AgentRequests {
    /// How long the first new copy must run if it has neither a probe nor `notify`.
    private static let trialTime: Duration = .seconds(10)

    /// Restarts the copies that a reload has left running with an older declaration.
    func rollOutdatedCopies(notify: @escaping Notify) async -> Task<ChangeOutcome, any Error> {
        var rolling: [String: [String]] = [:]
        for entry in self.control.plugins?.programs ?? [] where entry.declaration.copies != nil {
            guard await !self.runner.outdatedCopies(of: entry.name).isEmpty else { continue }
            rolling[entry.name] = []
        }
        return self.roll(rolling, isReload: true, notify: notify)
    }

    /// Begins to restart the copies of each program. This goes on even if the command does not wait, or is interrupted.
    ///
    /// - Parameters:
    ///   - programs: the copies of each program, in the order of their restarts. A reload selects them itself.
    ///   - wereParked: the copies that the restart starts although they are stopped.
    func roll(
        _ programs: [String: [String]],
        isReload: Bool = false,
        wereParked: Set<String> = [],
        notify: @escaping Notify
    ) -> Task<ChangeOutcome, any Error> {
        let rolls: [Task<ChangeOutcome, any Error>] = programs.sorted { $0.key < $1.key }.map { program, copies in
            let queue: SerialQueue = self.rollingRestarts.withLock { queues in
                let queue: SerialQueue = queues[program] ?? SerialQueue()
                queues[program] = queue
                return queue
            }
            return Task(executorPreference: Engine.threads) {
                try await queue.run {
                    isReload
                        ? try await self.replaceOutdated(of: program, notify: notify)
                        : try await self.restart(copies, of: program, wereParked: wereParked, notify: notify)
                }
            }
        }
        return Task(executorPreference: Engine.threads) {
            var failures: [String] = []
            for roll in rolls where try await !roll.value.succeeded { failures.append(try await roll.value.text) }
            return ChangeOutcome(succeeded: failures.isEmpty, text: failures.joined(separator: "\n"))
        }
    }

    /// The copies that already have the new declaration must work before another one stops.
    private func replaceOutdated(of program: String, notify: Notify) async throws -> ChangeOutcome {
        let outdated: [String] = await self.runner.outdatedCopies(of: program)
        let current: [ManifoldReport] = await self.runner.copiesToChange(of: program).filter {
            $0.state != .parked && !outdated.contains($0.name)
        }
        guard !outdated.isEmpty else { return ChangeOutcome(succeeded: true, text: "") }
        _ = try await self.apply(.bounce, to: current.filter { $0.state == .backingOff }.map(\.name))
        return try await self.restart(outdated, of: program, after: current.map(\.name), notify: notify)
    }

    /// Restarts the first copy alone, and then up to a quarter at a time. Ends as soon as a new copy fails.
    ///
    /// - Parameter replaced: the copies that are already new. They take the place of the first one.
    private func restart(
        _ copies: [String],
        of program: String,
        after replaced: [String] = [],
        wereParked: Set<String> = [],
        notify: Notify
    ) async throws -> ChangeOutcome {
        let quarter: Int = max(1, await self.runner.interchangeableMembers(of: program).count / 4)
        var (rest, batch, earlier): (ArraySlice<String>, [String], [String]) = (copies[...], replaced, [])
        // The number of reloads when a copy was last tried alone. A further one can bring an untried release.
        var triedAfter: Int? = replaced.isEmpty ? nil : self.reloadCount.withLock { $0 }
        var isFirst: Bool = true
        while true {
            var outcome: ChangeOutcome = try await self.check(batch, isOnTrial: isFirst && !rest.isEmpty, notify)
            guard !rest.isEmpty else { return outcome }
            earlier += batch
            if outcome.succeeded {
                let awaited: [String] = await self.awaited(before: program, replaced: earlier)
                outcome = try await self.check(awaited, isOnTrial: false, notify)
            }
            guard outcome.succeeded else {
                let remark: String = "not restarted because of this: \(Array(rest).abbreviated())"
                self.reporter.logger.warning("the restart of \(program) has failed; \(remark)")
                outcome.text += "\n\(remark)"
                return outcome
            }
            let reloads: Int = self.reloadCount.withLock { $0 }
            (isFirst, batch) = (exchange(&triedAfter, with: reloads) != reloads, [])
            while batch.count < (isFirst ? 1 : quarter), let copy = rest.popFirst() {
                // Do not undo a stop that an operator has requested meanwhile.
                guard let state = await self.runner.summary(of: copy)?.state else { continue }
                if state != .parked || wereParked.contains(copy) { batch.append(copy) }
            }
            guard try await self.apply(.bounce, to: batch) else { throw EngineControl.Failure.notSaved }
        }
    }

    /// What must work before a further copy stops: the new copies, and the inputs that its next start would wait for.
    private func awaited(before program: String, replaced: [String]) async -> [String] {
        let declaration: ProgramDeclaration? = self.control.plugins?.programs.first { $0.name == program }?.declaration
        let inputs: [String] = declaration.map { $0.needs + $0.after } ?? []
        return await self.runner.reports(of: replaced).filter { $0.state != .parked }.map(\.name)
            + self.runner.reports(of: inputs).filter { $0.state != .ready && $0.state != .unknown }.map(\.name)
    }

    /// Waits until it is known whether these workers work.
    ///
    /// - Parameter isOnTrial: whether a copy that is ready at its start must first run for `trialTime`.
    private func check(_ workers: [String], isOnTrial: Bool, _ notify: Notify) async throws -> ChangeOutcome {
        var outcome: ChangeOutcome = try await self.outcome(of: workers, since: [], mustStop: false, notify: notify)
        guard isOnTrial, outcome.succeeded, let copy = workers.first,
            await self.runner.summary(of: copy)?.isReadyAtStart == true,
            let time = await self.runner.report(of: copy)?.readyForMilliseconds, .milliseconds(time) < Self.trialTime
        else { return outcome }
        notify("\(copy) has no probe, so it must run for ten seconds before the other copies follow")
        let end: Uptime = .sinceBoot() + Self.trialTime - .milliseconds(time)
        while outcome.succeeded, .sinceBoot() < end {
            try await EngineClock.real.sleep(for: .milliseconds(50))
            outcome = try await self.outcome(of: workers, since: [], mustStop: false, notify: notify)
        }
        return outcome
    }
}

extension EngineRunner {
    fileprivate func outdatedCopies(of program: String) -> [String] {
        self.copiesToChange(of: program).map(\.name).filter { self.summary(of: $0)?.isOutdated == true }
    }
}
