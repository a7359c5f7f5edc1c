import HoldfastHolding
import HoldfastTiming
import HoldfastUtilities
import NIOCore
import NIOPosix

/// The thread on which a client extends leases, connects to controllers and cancels work. Thread-safe.
///
/// A program can occupy all of Swift's threads and SwiftNIO's shared event loops, for example with long computations.
/// The client must still meet its deadlines, so it uses neither. `Task.sleep` also needs Swift's threads; see
/// `findings/task-sleep-needs-global-pool.sh`.
final class ClientLoop: TaskExecutor {
    private static let all = Locked<(loops: [ClientLoop], turn: Int)>(([], 0))
    /// The loop that cancels work when its lease runs out. It sends no requests, so no backlog can delay it.
    static let deadlines = ClientLoop()

    let eventLoop: any EventLoop
    /// Stores the timers of this loop. Most of them are cancelled long before they are due, and SwiftNIO would search
    /// all of its own timers for each cancellation.
    private let timers: Timers
    private let steps = StepQueue()
    private let handshakes = Locked<[String: HandshakeQueue<FirstResult<Void>>]>([:])

    /// Returns the loop for a new client. Clients share loops if there are more clients than cores. The threads never
    /// end.
    static func next() -> ClientLoop {
        Self.all.withLock { all in
            if all.loops.count < System.coreCount { all.loops.append(ClientLoop()) }
            defer { all.turn += 1 }
            return all.loops[all.turn % all.loops.count]
        }
    }

    init() {
        self.eventLoop = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: self.steps).next()
        self.timers = Timers(clock: EventLoopClock(eventLoop: self.eventLoop))
        self.start { await self.timers.run() }
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        self.eventLoop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    /// Starts a task on this loop. `body` must not call code of the program that uses the client, because that code
    /// could block the loop.
    @discardableResult
    func start(_ body: @escaping @Sendable () async -> Void) -> Task<Void, Never> {
        Task.detached(executorPreference: self) { await body() }
    }

    /// Starts a task on this loop, like `start`, that can return a value or throw an error.
    func task<Value: Sendable>(_ body: @escaping @Sendable () async throws -> Value) -> Task<Value, any Error> {
        Task.detached(executorPreference: self) { try await body() }
    }

    /// Calls `action` on this loop when `delay` has passed.
    @discardableResult
    func schedule(after delay: Duration, _ action: @escaping @Sendable () -> Void) -> TimerID {
        self.timers.schedule(at: .sinceBoot() + delay, action)
    }

    /// Runs a step of a lease that can cause a retry; see `StepQueue`.
    func run(isHolder: Bool, _ step: @escaping @Sendable () -> Void) {
        self.steps.add(step, isHolder: isHolder, on: self.eventLoop)
    }

    /// Waits for a turn to connect to `address`, and then calls `connect`; see `HandshakeQueue`. `connect` can throw
    /// `CancellationError` to give the turn to the next caller.
    func handshake(with address: String, _ connect: @Sendable () async throws -> ControllerConnection) async throws
        -> ControllerConnection
    {
        let turn = FirstResult<Void>()
        let (number, mayBegin) = self.handshakes.withLock { $0[address, default: .init()].add(turn) }
        if !mayBegin { try await turn.value() }
        let result: Result<ControllerConnection, any Error>
        do { result = .success(try await connect()) } catch { result = .failure(error) }
        let outcome: HandshakeQueue<FirstResult<Void>>.Outcome =
            switch result {
            case .failure(is CancellationError): .skipped
            case .failure(let error as LeaseClientError) where [.unreachable, .timedOut].contains(error.code):
                .unreachable
            default: .answered
            }
        let (next, failed) = self.handshakes.withLock { $0[address, default: .init()].end(number, outcome) }
        for waiter in next { waiter.complete(.success(())) }
        for waiter in failed { waiter.complete(result.map { _ in }) }
        return try result.get()
    }

    func cancel(_ timer: TimerID) { self.timers.cancel(timer) }

    /// Suspends the current task, which can run on any executor. Throws `CancellationError`.
    func sleep(for duration: Duration) async throws {
        let end = FirstResult<Void>()
        let timer = self.schedule(after: duration) { end.complete(.success(())) }
        defer { self.cancel(timer) }
        try await end.valueUnlessCancelled()
    }
}

private struct EventLoopClock: UptimeClock {
    let eventLoop: any EventLoop

    var now: Uptime { .sinceBoot() }

    func sleep(until instant: Uptime) async throws {
        // SwiftNIO's clock stops while the machine is suspended, so compare the time again each second.
        while self.now < instant {
            let end = FirstResult<Void>()
            let timer = self.eventLoop.scheduleTask(in: TimeAmount(min(instant - self.now, .seconds(1)))) {
                _ = end.complete(.success(()))
            }
            defer { timer.cancel() }
            try await end.valueUnlessCancelled()
        }
    }
}
