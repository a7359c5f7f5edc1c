import HoldfastHolding
import HoldfastUtilities
import NIOCore
import NIOPosix

/// The thread on which a client extends leases, connects to controllers and cancels work. Thread-safe.
///
/// A program can occupy all of Swift's threads and SwiftNIO's shared event loops, for example with long computations.
/// The client must still meet its deadlines, so it runs on a thread of its own. It also avoids `Task.sleep`, which
/// needs one of Swift's threads to wake a task, even a task with an executor of its own (Swift 6.3.1).
final class ClientLoop: TaskExecutor {
    private static let all = Locked<(loops: [ClientLoop], turn: Int)>(([], 0))
    /// The loop whose timers cancel a program's work when its lease is about to expire. This loop sends no requests, so
    /// a backlog of requests cannot delay the timers.
    static let deadlines = ClientLoop()

    let eventLoop: any EventLoop
    /// Stores the timers of this loop. SwiftNIO's timers are not used directly, because SwiftNIO searches all its
    /// timers for each cancellation, and most timers of a client are cancelled.
    private let timers: Timers
    private let steps = StepQueue()
    private let handshakes = Locked<[String: HandshakeQueue<FirstResult<Void>>]>([:])

    /// Returns the loop for a new client. Clients share loops if there are more clients than processor cores. A loop's
    /// thread runs until the process ends.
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

    /// Queues a piece of work (a step) for one lease, such as handling its timer. The step may send a request.
    /// `StepQueue` limits how many steps run at once, and runs the steps for held leases (`isHolder`) first.
    func run(isHolder: Bool, _ step: @escaping @Sendable () -> Void) {
        self.steps.add(step, isHolder: isHolder, on: self.eventLoop)
    }

    /// Calls `connect` as soon as `HandshakeQueue` allows another handshake with `address`. If the connection is no
    /// longer needed by then, `connect` can throw `CancellationError`, and the next caller in the queue can begin its
    /// handshake.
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

    /// Suspends the current task for `duration`, using this loop's timers. Any task can call this, on any executor.
    /// Throws `CancellationError` if the task is cancelled.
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
        // SwiftNIO's clock stops while the machine is suspended, so one long timer could fire too late. Sleep for at
        // most a second at a time, and then check the time since boot again.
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
