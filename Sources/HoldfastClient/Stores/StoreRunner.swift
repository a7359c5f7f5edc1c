import Dispatch
import HoldfastHolding
import HoldfastUtilities
import NIOCore

/// Runs a `StoreHolding`: calls the store, sets the timer, and updates the `HeldLease`.
///
/// The actor runs on a client's event loop, and never calls the store there. The lease ends by a timer of another loop.
actor StoreRunner {
    /// The most calls that can be in progress. Calls that block would otherwise use more and more threads.
    private static let mostCalls = 8
    private static let context = HoldingContext.withoutClient
    /// Tells the instances of this process from those of others.
    private static let processID = StoreRunner.randomText()

    private let store: any LeaseStore
    private let claim: ClaimRequest
    private let grace: Duration
    private let executor: any SerialExecutor = StoreRunner.context.loop.eventLoop.executor
    private var holding: StoreHolding
    private var onWait: (@Sendable (WaitReason) -> Void)?
    private var waitReason: WaitReason?
    private var acquisition: FirstResult<HeldLease>?
    private var held: HeldLease?
    private var timer: TimerID?
    private var request: Task<Void, Never>?
    private var watch: (number: Int, task: Task<Void, Never>?) = (0, nil)
    private var callCount = 0
    /// Whether the lease is known to be free. Nil until the runner has ended.
    private var isFree: Bool?
    private var releases: [FirstResult<Bool>] = []

    init(
        _ lease: Lease,
        in store: any LeaseStore,
        as contender: Contender,
        waiting: Duration?,
        onWait: @escaping @Sendable (WaitReason) -> Void
    ) throws(LeaseClientError) {
        var claim = try contender.claim(of: lease)
        let prefix = "\(contender.holder)/\(contender.yieldsAfterRelease ? Self.processID : Self.randomText())/"
        let instance = prefix + Self.randomText()
        claim.instance = instance
        (self.store, self.claim, self.grace, self.onWait) = (store, claim, contender.terms.grace, onWait)
        self.holding = StoreHolding(
            own: LeaseRecord(
                holder: contender.holder,
                instance: instance,
                token: 0,
                duration: contender.duration,
                value: contender.value,
                version: nil
            ),
            processPrefix: prefix,
            terms: contender.terms,
            waiting: waiting,
            seed: .random(in: .min ... .max),
            now: .now - Self.context.start
        )
    }

    private static func randomText() -> String { String(UInt64.random(in: .min ... .max), radix: 36) }

    nonisolated var unownedExecutor: UnownedSerialExecutor { self.executor.asUnownedSerialExecutor() }

    private nonisolated func enqueue(_ body: @escaping @Sendable (isolated StoreRunner) -> Void) {
        Self.context.loop.eventLoop.execute { self.assumeIsolated(body) }
    }

    /// Waits until the program may use the lease. Call this only once.
    nonisolated func hold() async throws -> HeldLease {
        try Task.checkCancellation()
        let result = FirstResult<HeldLease>()
        self.enqueue {
            $0.acquisition = result
            $0.handle(.timer)
        }
        do {
            let held = try await result.valueUnlessCancelled()
            try Task.checkCancellation()
            return held
        } catch {
            _ = await self.release(within: .seconds(1))
            throw error
        }
    }

    private nonisolated func release(within limit: Duration) async -> Bool {
        let result = FirstResult<Bool>()
        let timer: Locked<TimerID?> = .init(nil)
        defer { timer.withLock { $0 }.map(Self.context.loop.cancel) }
        self.enqueue { runner in
            if let isFree = runner.isFree { return _ = result.complete(.success(isFree)) }
            let time: Duration = limit + runner.holding.extraTimeForRelease(now: .now - Self.context.start)
            timer.withLock { $0 = Self.context.loop.schedule(after: time) { result.complete(.success(false)) } }
            runner.held?.end(because: "it was released", isLoss: false)
            (runner.acquisition, runner.onWait) = (nil, nil)
            runner.releases.append(result)
            runner.handle(.release)
        }
        return (try? await result.value()) ?? false
    }

    private func handle(_ event: StoreHolding.Event) {
        guard self.isFree == nil else { return }
        let now = ContinuousClock.now - Self.context.start
        let unixTime = UInt64(max(currentUnixTime, 0) * 1_000_000)
        for action in self.holding.handle(event, now: now, unixTime: unixTime) { self.perform(action) }
        self.timer.take().map(Self.context.loop.cancel)
        guard self.isFree == nil, let deadline = self.holding.deadline else { return }
        self.timer = Self.context.loop.schedule(after: deadline - now) { self.enqueue { $0.handle(.timer) } }
    }

    private func perform(_ action: StoreHolding.Action) {
        let (store, name) = (self.store, self.claim.lease.name)
        switch action {
        case .read(let number): self.send(number) { .read(try await store.read(name)) }
        case .write(let number, let record):
            self.send(number) { try await store.write(record, to: name).map(StoreHolding.Answer.written) ?? .conflict }
        case .watch: self.beginWatch()
        case .stopWatching: self.stopWatching()
        case .hold(let token, let safeUntil): self.hold(token: token, until: Self.context.start + safeUntil)
        case .lose(let reason): self.held?.end(because: reason)
        case .explain(let problem): self.held?.recordLogInFailure(problem)
        case .waits(let reason): if exchange(&self.waitReason, with: reason) != reason { self.onWait?(reason) }
        case .giveUp:
            let reason = self.waitReason ?? .unavailable("the store has not answered")
            self.acquisition.take()?.complete(.failure(reason.error(for: self.claim.lease)))
        case .end(let isFree):
            (self.isFree, self.held) = (isFree, nil)
            self.timer.take().map(Self.context.loop.cancel)
            self.request.take()?.cancelElsewhere()
            self.stopWatching()
            for release in exchange(&self.releases, with: []) { release.complete(.success(isFree)) }
        }
    }

    private func hold(token: UInt64, until safeUntil: ContinuousClock.Instant) {
        if let held = self.held { return held.extend(until: safeUntil, version: 0) }
        let held = HeldLease(
            self.claim,
            token: token,
            HeldLease.Status(safeUntil: safeUntil, sessionVersion: 0),
            grace: self.grace,
            context: Self.context,
            stopExtending: { self.enqueue { if $0.isFree == nil { $0.perform(.end(isFree: false)) } } },
            revoke: { _, limit in await self.release(within: limit) }
        )
        (self.held, self.onWait) = (held, nil)
        self.acquisition.take()?.complete(.success(held))
    }

    // MARK: Calls of the store

    private func send(_ number: Int, _ body: @escaping @Sendable () async throws -> StoreHolding.Answer) {
        self.request?.cancelElsewhere()
        self.request = self.call(body) { runner, result in
            let answer: StoreHolding.Answer
            do { answer = try result.get() } catch {
                answer = .failed(error.readableText, retryAfter: error.requestedDelay)
            }
            runner.handle(.answered(request: number, answer))
        }
    }

    private func beginWatch() {
        self.stopWatching()
        let (store, name, number) = (self.store, self.claim.lease.name, self.watch.number)
        self.watch.task = self.call {
            try await store.watch(name) { record in
                self.enqueue { if $0.watch.number == number { $0.handle(.observed(record)) } }
            }
        } completion: { runner, result in
            guard runner.watch.number == number else { return }
            let error: (any Error)? = if case .failure(let error) = result { error } else { nil }
            runner.handle(.watchEnded(retryAfter: error?.requestedDelay))
        }
    }

    private func stopWatching() {
        self.watch.number += 1
        self.watch.task.take()?.cancelElsewhere()
    }

    private func call<Value: Sendable>(
        _ body: @escaping @Sendable () async throws -> Value,
        completion: @escaping @Sendable (isolated StoreRunner, Result<Value, any Error>) -> Void
    ) -> Task<Void, Never>? {
        guard self.callCount < Self.mostCalls else {
            self.enqueue {
                completion($0, .failure(LeaseClientError(.timedOut, "earlier calls of the store do not finish")))
            }
            return nil
        }
        self.callCount += 1
        return Task.detached(executorPreference: StoreExecutor()) {
            let result: Result<Value, any Error>
            do { result = .success(try await body()) } catch { result = .failure(error) }
            self.enqueue { runner in
                runner.callCount -= 1
                if case .failure(let error) = result, error.endsWaitForStore {
                    runner.onWait = nil
                    runner.acquisition.take()?.complete(.failure(error))
                }
                completion(runner, result)
            }
        }
    }
}

/// Runs one call of a store. A serial queue gets a thread even if all of Swift's threads are blocked.
final class StoreExecutor: TaskExecutor {
    private let queue = DispatchQueue(label: "lease store")

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        self.queue.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}

extension Task<Void, Never> {
    /// Cancels the task on another thread, because the cancellation handlers of a store may block.
    func cancelElsewhere() { DispatchQueue(label: "lease store").async { self.cancel() } }
}

extension Error {
    /// How long the store has asked to wait before the next call.
    var requestedDelay: Duration? { (self as? LeaseClientError)?.retryAfter }

    /// Whether another call of the store would fail in the same way.
    var endsWaitForStore: Bool {
        (self as? LeaseClientError).map { [.configuration, .notValid, .unauthorized].contains($0.code) } ?? false
    }
}
