import Glibc
import HoldfastCommandLine
import HoldfastLoadReport
import NIOCore
import NIOPosix
import SwiftOverlayShims
import Synchronization

/// Generates load once: opens the connections, sends the operations, and returns the result.
struct LoadRun: Sendable {
    let options: LoadOptions
    let target: LoadTarget
    /// Called about once a second, with the measurements since the previous call.
    let progress: @Sendable (LoadResult.Second) -> Void

    /// Gives access to a `LoadLoop`, which can only be used on its own event loop. Call a value of this type like a
    /// function, for example `loop { $0.stop() }`. The closure receives the `LoadLoop` and runs on the event loop.
    private struct LoopHandle: Sendable {
        let eventLoop: any EventLoop
        private let bound: NIOLoopBound<LoadLoop>

        init(on eventLoop: any EventLoop, options: LoadOptions, target: LoadTarget) async throws {
            self.eventLoop = eventLoop
            self.bound = try await eventLoop.submit {
                NIOLoopBound(LoadLoop(on: eventLoop, options: options, target: target), eventLoop: eventLoop)
            }.get()
        }

        func callAsFunction<Value: Sendable>(_ body: @escaping @Sendable (LoadLoop) throws -> Value) async throws
            -> Value
        {
            let bound = self.bound
            return try await self.eventLoop.submit { try body(bound.value) }.get()
        }
    }

    /// Generates the load for the duration in the options. Ends earlier after Ctrl-C, or if the workload has nothing
    /// left to do. The connections stay open until the process ends.
    ///
    /// - Throws: `LoadError` if the run cannot start, for example because no controller can be reached.
    @concurrent
    func run() async throws -> LoadResult {
        var result = LoadResult()
        result.cost.residentBeforeBytes = ProcessUsage(of: Int(getpid()))?.residentBytes ?? 0
        let loop = try await LoopHandle(
            on: MultiThreadedEventLoopGroup.singleton.next(),
            options: self.options,
            target: self.target
        )
        try await self.connect(loop)
        if case .juju = self.options.kind { Terminal.write("the units have connected\n", toStandardError: true) }
        try await self.prepare(loop)
        try await self.measure(loop, &result)
        return result
    }

    // MARK: Before the measurement

    /// Opens the connections. This happens before the measurement, so that the results
    /// do not include TLS handshakes.
    ///
    /// Returns when all connections are open, or when no further connection has opened for 15 s. The missing ones can
    /// still open later. Throws an error if no connection is open after 15 s, or after 4 s if an attempt has failed. A
    /// run with simulated Juju units also throws if only some connections are missing.
    private func connect(_ loop: LoopHandle) async throws {
        let wanted = try await loop { $0.connectAll(now: .now) }
        var (open, lastProgress) = (0, Instant.now)
        while open < wanted, !Interruption.isRequested {
            try await Task.sleep(for: .milliseconds(20), clock: .continuous)
            let (now, failure) = try await loop { ($0.openConnections, $0.lastConnectFailure) }
            if now > open { (open, lastProgress) = (now, .now) }
            let limit: TimeAmount = open == 0 && failure != nil ? .seconds(4) : .seconds(15)
            guard Instant.now - lastProgress > limit else { continue }
            if open == 0 { throw LoadError(failure ?? "no controller answers") }
            if case .juju = self.options.kind {
                throw LoadError("only \(open) of \(wanted) units could connect: \(failure ?? "no answer")")
            }
            return
        }
    }

    private func prepare(_ loop: LoopHandle) async throws {
        let deadline = Instant.now + .minutes(2)
        while try await !loop({ try $0.workload?.prepare(now: .now) ?? true }), !Interruption.isRequested {
            guard .now < deadline else {
                throw LoadError("the leases to extend could not all be claimed within two minutes")
            }
            try await Task.sleep(for: .milliseconds(20), clock: .continuous)
        }
        // Discard the counters of the preparation, which is not part of the measurement.
        _ = try await loop { $0.report() }
    }

    // MARK: The measurement

    private func measure(_ loop: LoopHandle, _ result: inout LoadResult) async throws {
        let cpuBefore = Self.cpuSeconds()
        let start = Instant.now + .milliseconds(20)
        try await loop { $0.workload?.start(at: start, now: .now) }
        var sampler = ProcessSampler(pids: self.options.watchedPIDs)
        _ = sampler.sample()
        var total = LoopReport()
        try await self.watch(loop, start, &sampler, &total, &result)
        let end = Instant.now
        result.cost.cpuSeconds = Self.cpuSeconds() - cpuBefore

        try await loop { $0.workload?.end(now: .now) }
        let deadline = Instant.now + .seconds(20)
        while try await !loop({ $0.workload?.isDone ?? true }), .now < deadline {
            try await Task.sleep(for: .milliseconds(20), clock: .continuous)
        }
        total.add(try await loop { $0.report() })
        var statistics = try await loop { $0.workload?.statistics } ?? Statistics(startingAt: start)
        statistics.endGap(at: end)
        result.describe(self.options, controllers: self.target.controllers.count)
        result.connections = result.seconds.last?.connections ?? 0
        result.elapsedMilliseconds = (end - start).wholeMilliseconds
        result.add(statistics, start: start)
        result.add(total)
        result.processes = sampler.totals
        result.cost.residentMaximumBytes = sampler.totals[0].residentMaximumBytes
    }

    /// Waits until the run is over. Collects a report every second.
    private func watch(
        _ loop: LoopHandle,
        _ start: Instant,
        _ sampler: inout ProcessSampler,
        _ total: inout LoopReport,
        _ result: inout LoadResult
    ) async throws {
        let end = start + self.options.duration
        var next = start + .seconds(1)
        while true {
            let now = Instant.now
            let areDone = try await loop({ $0.workload?.isDone ?? true })
            let isOver = areDone || now >= end || Interruption.isRequested
            if now >= next || isOver {
                let report = try await loop { $0.report() }
                total.add(report)
                var second = report.second
                second.at = ((now - start).inSeconds * 1_000).rounded() / 1_000
                second.classes = report.classes
                second.processes = sampler.sample()
                result.seconds.append(second)
                self.progress(second)
                while next <= now { next += .seconds(1) }
            }
            if isOver { return }
            // Sleep for at most 200 ms, so that the run ends soon after Ctrl-C.
            let wake = min(now + .milliseconds(200), next, end)
            try await Task.sleep(for: Duration(max(wake - .now, .milliseconds(1))), clock: .continuous)
        }
    }

    private static func cpuSeconds() -> Double {
        var usage = rusage()
        getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
        func seconds(_ time: timeval) -> Double { Double(time.tv_sec) + Double(time.tv_usec) / 1e6 }
        return seconds(usage.ru_utime) + seconds(usage.ru_stime)
    }
}

extension LoadResult {
    /// Sets the fields that are known before the run, such as the number of leases.
    mutating func describe(_ options: LoadOptions, controllers: Int) {
        self.mode =
            switch options.kind {
            case .contend: .closed
            case .open: .open
            case .juju: .juju
            }
        self.label = options.label
        self.settings = options.settings
        self.leases = options.leases
        self.contenders = options.contenders
        self.controllers = controllers
    }

    mutating func add(_ statistics: Statistics, start: Instant) {
        self.held = statistics.held
        self.lost = statistics.lost
        self.failedExtends = statistics.extendsFailed
        self.heldByTwo = statistics.overlaps
        self.tokensOutOfOrder = statistics.tokenViolations
        self.longestGapMilliseconds = statistics.gap.longest.wholeMilliseconds
        self.longestGapEndedMilliseconds = (statistics.gap.endedAt - start).wholeMilliseconds
        self.claimsGranted = statistics.claimsGranted
        self.claimsDenied = statistics.claimsDenied
        self.extendsGranted = statistics.extendsGranted
        self.failures = statistics.failures
        self.verdict.problems = statistics.problems
        self.verdict.isClean = statistics.problems.isEmpty
    }

    mutating func add(_ total: LoopReport) {
        for operation in LoadOperation.allCases where operation.isMeasured {
            let counts = total[operation]
            if counts.totals != ClassCounts() { self.classes[operation.name] = counts.totals }
            self.latencies += counts.latencyRows(operation)
            self.cost.operations += counts.answered
        }
        self.latencies.sort { ($0.operation, $0.outcome) < ($1.operation, $1.outcome) }
    }
}

/// The first Ctrl-C or SIGTERM ends the run, which still reports its result. A second signal of the same kind ends the
/// program immediately.
enum Interruption {
    private static let wasRequested = Atomic<Bool>(false)

    static var isRequested: Bool { self.wasRequested.load(ordering: .relaxed) }

    static func handleSignals() {
        // Access the global variable here, so that it is initialized. A signal handler must not initialize it.
        self.wasRequested.store(false, ordering: .relaxed)
        let handler: @convention(c) (Int32) -> Void = { number in
            Interruption.wasRequested.store(true, ordering: .relaxed)
            signal(number, SIG_DFL)
        }
        signal(SIGINT, handler)
        signal(SIGTERM, handler)
    }
}
