import HoldfastUtilities

#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

extension Manifold {
    /// Declares a worker that does some work at a fixed rate. One call of `work` is a *round*.
    ///
    /// ```swift
    /// Manifold.periodic("cleaner", every: .seconds(60), needs: .database) { try await $0.deleteExpiredSessions() }
    /// ```
    ///
    /// Rounds overlap only after a failed liveness check, and missed rounds are skipped. The worker keeps the time of
    /// its next round when it restarts, but `Engine.bounce(_:)` with its own name begins a round at once. If `work`
    /// throws an error, the worker is degraded, and tries again as its `RestartPolicy` says.
    ///
    /// A stop lets the round finish within the worker's time to stop, and then cancels it. The loss of a lease cancels
    /// the round at once. **A round that is not finished must throw**, because one that returns has succeeded.
    ///
    /// - Parameters:
    ///   - name: The name of the manifold.
    ///   - interval: The time from the beginning of one round to that of the next. It must be at least 1 ms.
    ///   - jitter: Each round, also the first, is delayed at random by up to this time. It must not exceed `interval`.
    ///   - input: What the manifold needs. Each input becomes an argument of both closures.
    ///   - work: Does one round.
    ///   - lastRun: Reads from your storage when a round has last succeeded, in any process. It is called at each start
    ///     of the worker. If no earlier round is known, the first round begins at once.
    ///   - fileID: The file of the declaration, which error messages show. Do not pass this argument.
    ///   - line: The line of the declaration, which error messages show. Do not pass this argument.
    public static func periodic<each I: Input>(
        _ name: String,
        every interval: Duration,
        jitter: Duration = .zero,
        needs input: repeat each I,
        work: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Void,
        lastRun: (@Sendable @concurrent (repeat (each I).Received) async throws -> Date?)? = nil,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        .periodic(
            name,
            every: Setting(interval),
            jitter: jitter,
            needs: repeat each input,
            work: work,
            lastRun: lastRun,
            fileID: fileID,
            line: line
        )
    }

    /// Declares a periodic worker whose interval is a setting, so that a reload can change it.
    ///
    /// The parameters have the same meaning as for a constant interval.
    public static func periodic<each I: Input>(
        _ name: String,
        every interval: Setting<Duration>,
        jitter: Duration = .zero,
        needs input: repeat each I,
        work: @escaping @Sendable @concurrent (repeat (each I).Received) async throws -> Void,
        lastRun: (@Sendable @concurrent (repeat (each I).Received) async throws -> Date?)? = nil,
        fileID: StaticString = #fileID,
        line: UInt = #line
    ) -> Manifold {
        var manifold = Manifold(
            Resource<Void>(name),
            site: "\(fileID):\(line)",
            edges: Self.edges(interval, Setting(jitter)) + Self.edges(repeat each input),
            isProbed: false,
            start: { values in
                let received = (repeat try (each input).received(from: values))
                var (date, readsLastRun): (Date?, Bool) = (nil, false)
                if let lastRun { (date, readsLastRun) = (try await lastRun(repeat each received), true) }
                let cadence = Cadence(
                    interval: try interval.received(from: values),
                    jitter: jitter,
                    lastRun: date.map { values.worker.engine.clock.offset(ofUnixTime: $0.timeIntervalSince1970) }
                )
                let worker = PeriodicWorker(cadence: cadence, readsLastRun: readsLastRun) {
                    try await work(repeat each received)
                }
                return StartedWorker(worker: worker, output: { TypedOutput(()) })
            }
        )
        manifold.form = .periodic
        return manifold
    }

    /// The interval of a periodic worker, which is its first setting.
    var interval: Duration? { self.form == .periodic ? self.settings.first?.value as? Duration : nil }

    /// Describes why the interval or the jitter of a periodic worker is not valid. The jitter is its second setting.
    var cadenceProblem: String? {
        guard let interval = self.interval, let jitter = self.settings.dropFirst().first?.value as? Duration else {
            return nil
        }
        return Cadence(interval: interval, jitter: jitter).problem
    }
}

/// Does a round whenever the engine says so. `EngineMachine+Rounds.swift` has the rules.
private struct PeriodicWorker: Worker {
    let cadence: Cadence
    let readsLastRun: Bool
    let work: @Sendable () async throws -> Void

    func run(_ context: WorkerContext) async throws {
        // A reload can change the interval without another check of the declaration.
        if let problem = self.cadence.problem { throw TextError(description: problem) }
        context.send(.awaitsRounds(self.cadence))
        while await context.stop.state.nextRound() { try await self.round(context) }
    }

    // This method is not inlined, so that the task of a waiting worker stays small.
    @inline(never)
    private func round(_ context: WorkerContext) async throws {
        do {
            try await self.work()
            // After a cancellation, the user's storage knows better. So does the next holder of a lost lease.
            if Task.isCancelled, self.readsLastRun || Permits.current.all.contains(where: \.isLost) { return }
            context.send(.roundEnded(nil))
        } catch let error where Task.isCancelled {
            try ignoreAfterCancellation(error, classify: context.classify, logger: context.logger)
        } catch {
            context.send(.roundEnded(MachineFailure(error, classify: context.classify)))
        }
    }
}
