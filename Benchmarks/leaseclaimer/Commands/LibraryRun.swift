import CoreMetrics
import HoldfastClient
import HoldfastLoadReport
import HoldfastUtilities
import NIOCore

/// Generates load with the client library. Each contender (a simulated program that competes for a lease) is a task
/// that calls `withLease`, and keeps the lease until the end of the run.
struct LibraryRun: Sendable {
    struct Plan: Sendable, Hashable {
        var claimTime: TimeAmount
    }

    /// The maximum number of contenders (simulated programs) that share one `LeaseClient`. Each contender makes one
    /// call that waits for its lease, and a controller allows 16,384 waiting calls on one connection. This limit is
    /// much lower, to leave a reserve for waiting calls that the library has cancelled.
    private static let contendersPerClient = 8_000

    private let options: LoadOptions
    private let plan: Plan
    private let contendersPerLease: Int
    private let steps: LeaseSteps
    private let clients: [LeaseClient]
    private let recorder = Recorder()

    /// Creates the clients, and distributes them evenly over `accounts`.
    init(_ options: LoadOptions, accounts: [ClientConfiguration]) throws {
        guard case .contend(let plan, let contendersPerLease, let steps) = options.kind else {
            throw LoadError("only contenders can use the client library")
        }
        (self.options, self.plan, self.contendersPerLease, self.steps) = (options, plan, contendersPerLease, steps)
        let count =
            switch options.sharing {
            case .perContender: options.contenders
            case .shared: (options.contenders / accounts.count / Self.contendersPerClient + 1) * accounts.count
            case .count(let count): count
            }
        self.clients = try (0..<count).map { [recorder] in
            try LeaseClient(accounts[$0 % accounts.count], metrics: recorder)
        }
    }

    /// Generates the load for the duration in the options, or until Ctrl-C. Calls `progress` about once a second.
    ///
    /// - Throws: `LeaseClientError` if a client cannot connect, or if the cluster rejects a contender's claim as
    ///   invalid.
    @concurrent
    func run(progress: (LoadResult.Second) -> Void) async throws -> LoadResult {
        try await self.connect()
        let start = Instant.now
        self.recorder.state.withLock { $0.statistics = Statistics(startingAt: start) }
        async let started: Void = self.startContenders(from: start)
        let result = await self.measure(from: start, progress: progress)
        try await started
        if let error = self.recorder.state.withLock({ $0.error }) { throw error }
        // Do not stop the tasks that hold the leases. They end when the process exits.
        return result
    }

    /// Opens the connections before the measurement, so that the results do not include TLS handshakes.
    private func connect() async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (number, client) in self.clients.enumerated() {
                if number >= self.options.dials { try await group.next() }
                // The time limit is longer for many clients, because their handshakes share the processors.
                let timeout = Duration.seconds(15) + .milliseconds(50) * self.options.dials
                group.addTask { _ = try await client.connection(timeout: timeout) }
            }
            try await group.waitForAll()
        }
    }

    // MARK: Contenders

    /// Starts an unstructured task for each contender. A task group would need minutes to end, because Swift 6.3.1
    /// searches the list of all children each time a child ends.
    private func startContenders(from start: Instant) async throws {
        for lease in 0..<self.options.leases {
            let begin =
                start + self.steps.delay(ofLease: lease) + self.options.rampUp
                * (Double(lease) / Double(self.options.leases))
            while .now < begin, !self.recorder.hasEnded {
                try await Task.sleep(
                    for: Duration(min(begin - .now, .milliseconds(200))),
                    tolerance: .milliseconds(1),
                    clock: .continuous
                )
            }
            guard !self.recorder.hasEnded else { break }
            for number in 0..<self.contendersPerLease {
                Task { await self.contend(for: lease, as: number) }
            }
        }
    }

    /// The step with which leases are assigned to `clients`. The contenders (simulated programs) for the lease with
    /// index n use consecutive clients, beginning at the position `n * clientStride`.
    private var clientStride: Int { self.options.sharing == .perContender ? self.contendersPerLease : 1 }

    /// Claims the lease with this index and holds it. Claims it again whenever it is lost. `number` identifies this
    /// contender among those for the same lease.
    private func contend(for index: Int, as number: Int) async {
        // The contenders of a lease use different clients, as programs on different hosts would.
        let client = self.clients[(index * self.clientStride + number) % self.clients.count]
        let name = "\(self.options.prefix)-\(index)"
        let lease = self.options.namespace.isEmpty ? Lease(name) : Lease(name, namespace: self.options.namespace)
        let holder = "\(client.configuration.account)/\(name)/\(number)@\(self.options.runID)"
        self.recorder.state.withLock { $0.contenders += 1 }
        while !Task.isCancelled {
            do {
                try await client.withLease(lease, holder: holder, for: Duration(self.plan.claimTime)) { held in
                    // Record here, and not in the `catch` below, that this contender no longer holds the lease.
                    // `withLease` releases a lost lease before it throws. So when the `catch` runs, another contender
                    // may already have the lease, and the statistics would report two holders at once.
                    defer {
                        self.recorder.state.withLock {
                            $0.statistics.tenures.end(lease: index, contender: number, now: .now)
                        }
                    }
                    var safeUntil: ContinuousClock.Instant?
                    for await _ in held.changes() where held.isSafe && held.safeUntil != safeUntil {
                        let end = Instant.now + TimeAmount(held.safeUntil - .now)
                        let isNew = exchange(&safeUntil, with: held.safeUntil) == nil
                        self.recorder.record(
                            isNew
                                ? .granted(token: held.token, safeUntil: end)
                                : .extended(token: held.token, safeUntil: end),
                            lease: index,
                            contender: number
                        )
                    }
                }
            } catch let error as LeaseClientError where error.code == .leaseLost && !self.recorder.hasEnded {
                // Keep only the reason at the end of the message. The message begins with the lease's name, which would
                // prevent counting equal reasons together.
                let reason = error.message.split(separator: ": ").last.map(String.init) ?? ""
                self.recorder.record(.lost(reason: reason), lease: index, contender: number)
            } catch {
                guard !self.recorder.hasEnded else { return }
                return self.recorder.state.withLock { state in
                    state.hasEnded = true
                    state.error = error
                }
            }
        }
    }

    // MARK: Measuring

    private func measure(from start: Instant, progress: (LoadResult.Second) -> Void) async -> LoadResult {
        var (result, total) = (LoadResult(), LoopReport())
        var sampler = ProcessSampler(pids: self.options.watchedPIDs)
        result.cost.residentBeforeBytes = sampler.sample().first?.residentBytes ?? 0
        let end = start + self.options.duration
        while .now < end, !Interruption.isRequested, !self.recorder.hasEnded {
            let next = min(start + .seconds(Int64(result.seconds.count + 1)), end)
            try? await Task.sleep(for: Duration(next - .now), clock: .continuous)
            let report = self.recorder.takeReport()
            total.add(report)
            var second = report.second
            (second.at, second.classes) = (Double((.now - start).wholeMilliseconds) / 1_000, report.classes)
            (second.connections, second.processes) = (self.clients.count, sampler.sample())
            result.seconds.append(second)
            progress(second)
        }
        var statistics = self.recorder.state.withLock { state in
            state.hasEnded = true
            total.add(state.report)
            return state.statistics
        }
        statistics.endGap(at: .now)
        result.describe(self.options, controllers: self.clients[0].configuration.controllers.count)
        (result.connections, result.elapsedMilliseconds) = (self.clients.count, (.now - start).wholeMilliseconds)
        result.add(statistics, start: start)
        result.add(total)
        result.processes = sampler.totals
        result.cost.cpuSeconds = sampler.totals[0].cpuSeconds
        result.cost.residentMaximumBytes = sampler.totals[0].residentMaximumBytes
        return result
    }
}

/// Collects the events of the contenders, and the metrics of the clients. Thread-safe.
private final class Recorder: MetricsFactory, TimerHandler {
    struct State {
        var statistics = Statistics(startingAt: .now)
        var report = LoopReport()
        /// The number of contenders whose tasks have started.
        var contenders = 0
        var hasEnded = false
        /// The error that made a contender end the whole run early, if any.
        var error: (any Error)?
    }

    /// A counter for swift-metrics that records each increment by the client library as a failure of the run, with the
    /// given reason.
    private final class FailureCounter: CounterHandler {
        static let operations = "any operation"

        let reason: String
        let state: Locked<State>

        init(_ reason: String, _ state: Locked<State>) { (self.reason, self.state) = (reason, state) }

        func increment(by count: Int64) {
            self.state.withLock { state in
                state.statistics.failures.add(self.reason, count: Int(count))
                // Count the failures as extensions with an unknown outcome, because the client's metric does not say
                // which kind of operation has failed.
                if self.reason == Self.operations { state.report[.extend].totals.unknown += Int(count) }
            }
        }
        func reset() {}
    }

    let state = Locked(State())

    var hasEnded: Bool { self.state.withLock { $0.hasEnded } }

    func record(_ event: Statistics.Event, lease: Int, contender: Int) {
        self.state.withLock { state in
            state.statistics.record(event, lease: lease, contender: contender, now: .now)
            switch event {
            case .granted: state.report[.claim].totals.granted += 1
            case .extended: state.report[.extend].totals.granted += 1
            case .lost: state.report.second.lost += 1
            }
        }
    }

    /// Returns the counters since the previous call.
    func takeReport() -> LoopReport {
        self.state.withLock { state in
            state.report.second.held = state.statistics.held
            state.report.second.waiting = state.contenders - state.statistics.held
            return exchange(&state.report, with: LoopReport())
        }
    }

    // MARK: Metrics

    /// Returns this recorder for every label, because the client library has only one timer, which measures successful
    /// extensions.
    func makeTimer(label: String, dimensions: [(String, String)]) -> any TimerHandler { self }

    func recordNanoseconds(_ duration: Int64) {
        self.state.withLock { $0.report[.extend].record([Answer(outcome: .applied)], latency: .nanoseconds(duration)) }
    }

    func makeCounter(label: String, dimensions: [(String, String)]) -> any CounterHandler {
        switch label {
        case "holdfast_client_failed_attempts_total": FailureCounter(FailureCounter.operations, self.state)
        case "holdfast_client_controller_changes_total": FailureCounter("changes of the controller", self.state)
        default: NOOPMetricsHandler.instance
        }
    }

    func makeRecorder(label: String, dimensions: [(String, String)], aggregate: Bool) -> any RecorderHandler {
        NOOPMetricsHandler.instance
    }

    func destroyCounter(_ handler: any CounterHandler) {}
    func destroyRecorder(_ handler: any RecorderHandler) {}
    func destroyTimer(_ handler: any TimerHandler) {}
}
