import HoldfastHolding
import HoldfastRPC
import HoldfastUtilities
import NIOCore

/// Runs a `ControllerSearch`, the state machine that chooses the controller to connect to, and passes the chosen
/// connection to the callers.
///
/// The actor runs on the client's event loop.
actor SearchRunner {
    /// Opens a connection to `host:port` at the given IP addresses, and logs in.
    typealias Connect = @Sendable (_ address: String, _ ipAddresses: [String]) async throws -> ControllerConnection

    private let loop: ClientLoop
    private let executor: any SerialExecutor
    private let monitor: ClientMonitor
    private let connect: Connect
    private var search: ControllerSearch
    private var connections: [ControllerSearch.Dial: ControllerConnection] = [:]
    /// The connection attempts in progress, with the IP addresses that each one uses.
    private var dials: [ControllerSearch.Dial: (task: Task<Void, Never>, ipAddresses: EventLoopFuture<[String]>)] = [:]
    /// The latest error of each address in the current search.
    private var errors: [String: LeaseClientError] = [:]
    private var callers: [FirstResult<ControllerConnection>] = []
    private var timer: TimerID?
    /// How many connections have been opened so far.
    private var openedCount = 0
    private var isClosed = false
    private nonisolated let current = Locked<ControllerConnection?>(nil)

    init(_ search: ControllerSearch, on loop: ClientLoop, monitor: ClientMonitor, connect: @escaping Connect) {
        self.search = search
        self.loop = loop
        self.executor = loop.eventLoop.executor
        self.monitor = monitor
        self.connect = connect
    }

    nonisolated var unownedExecutor: UnownedSerialExecutor { self.executor.asUnownedSerialExecutor() }

    nonisolated var usableConnection: ControllerConnection? {
        self.current.withLock { $0 }.flatMap { $0.isUsable ? $0 : nil }
    }

    /// Returns the current connection if it is usable. Otherwise searches for a controller that answers.
    ///
    /// - Throws: `LeaseClientError`, or `CancellationError`. The search continues after a cancellation.
    nonisolated func connection() async throws -> ControllerConnection {
        if let connection = self.usableConnection { return connection }
        let result = FirstResult<ControllerConnection>()
        await self.add(result)
        return try await result.valueUnlessCancelled()
    }

    private func add(_ caller: FirstResult<ControllerConnection>) {
        guard !self.isClosed else { return _ = caller.complete(.failure(LeaseClientError.clientClosed)) }
        self.removeBrokenConnections()
        self.callers.append(caller)
        self.handle(.needed)
    }

    /// Uses another controller for new calls, if `connection` is the current connection and another controller exists.
    /// Calls in progress continue, except for waits and watches.
    func stopUsing(_ connection: ControllerConnection) {
        guard let dial = self.search.current, self.connections[dial] === connection else { return }
        self.handle(.leave(dial))
    }

    /// Passes to the search which controllers are silent now.
    func checkSilence() {
        self.removeBrokenConnections()
        for (dial, connection) in self.connections {
            self.handle(.silenceChanged(dial, isSilent: connection.pinger.isSilent))
        }
    }

    func close() async {
        self.isClosed = true
        self.timer.take().map(self.loop.cancel)
        self.current.withLock { $0 = nil }
        self.answerCallers(.failure(LeaseClientError.clientClosed))
        for dial in exchange(&self.dials, with: [:]).values { dial.task.cancel() }
        await withDiscardingTaskGroup { group in
            for connection in exchange(&self.connections, with: [:]).values {
                group.addTask { await connection.close() }
            }
        }
    }

    func handle(_ event: ControllerSearch.Event) {
        guard !self.isClosed else { return }
        let now = Uptime.sinceBoot()
        for action in self.search.handle(event, now: now) { self.perform(action) }
        self.timer.take().map(self.loop.cancel)
        self.timer = self.search.deadline.map { deadline in
            self.loop.schedule(after: deadline - now) { self.loop.start { await self.timerFired() } }
        }
    }

    private func timerFired() {
        self.removeBrokenConnections()
        self.handle(.timer)
    }

    private func removeBrokenConnections() {
        for (dial, connection) in self.connections where !connection.isUsable { self.handle(.broken(dial)) }
    }

    private func perform(_ action: ControllerSearch.Action) {
        switch action {
        case .dial(let dial):
            let ipAddresses = HostResolver.shared.addresses(of: dial.host, on: self.loop.eventLoop)
            self.dials[dial] = (self.loop.start { await self.open(dial, at: ipAddresses) }, ipAddresses)
        case .lookUp(let dial):
            guard !dial.host.isIPAddress, let used = self.dials[dial]?.ipAddresses else { return }
            HostResolver.shared.newAnswer(for: dial.host, on: self.loop.eventLoop).and(used).whenSuccess { new, used in
                self.assumeIsolated { $0.handle(.lookedUp(dial, hasNewAddress: !Set(new).isSubset(of: used))) }
            }
        case .use(let dial):
            guard let connection = self.connections[dial] else { return }
            self.current.withLock { $0 = connection }
            self.answerCallers(.success(connection))
        case .repeatCalls(let silent, let other):
            if let other = self.connections[other] { self.connections[silent]?.repeatCalls(on: other) }
        case .stopUsing(let dial, let hasFailed):
            self.current.withLock { $0 = nil }
            self.connections[dial]?.cancelPolls()
            if hasFailed { self.monitor.stoppedUsing(dial.address) }
        case .drop(let dial):
            self.connections[dial] = nil
            self.dials.removeValue(forKey: dial)?.task.cancel()
        case .giveUp: self.answerCallers(.failure(self.mostUsefulError))
        }
    }

    private func open(_ dial: ControllerSearch.Dial, at ipAddresses: EventLoopFuture<[String]>) async {
        do {
            let ipAddresses = try await ipAddresses.get()
            let connection = try await self.loop.handshake(with: dial.address) { [earlier = self.openedCount] in
                // Skip this handshake if another connection was opened while this attempt waited in the
                // `HandshakeQueue`.
                if await self.openedCount > earlier, self.usableConnection != nil { throw CancellationError() }
                try Task.checkCancellation()
                return try await self.connect(dial.address, ipAddresses)
            }
            guard self.dials.removeValue(forKey: dial) != nil else { return }
            self.connections[dial] = connection
            self.openedCount += 1
            self.handle(.connected(dial, isShared: connection.isShared))
        } catch {
            guard self.dials.removeValue(forKey: dial) != nil else { return }
            let isSkipped = error is CancellationError
            let error = error as? LeaseClientError ?? LeaseClientError(.unreachable, "\(dial.address): \(error)")
            if !isSkipped { self.errors[dial.address] = error }
            self.handle(.failed(dial, isPermanent: !error.isTransient))
        }
    }

    private func answerCallers(_ result: Result<ControllerConnection, any Error>) {
        self.errors = [:]
        for caller in exchange(&self.callers, with: []) { caller.complete(result) }
    }

    /// The error for callers when all addresses have failed. An error that the user can fix is preferred.
    private var mostUsefulError: LeaseClientError {
        let errors = self.errors.values.sorted { $0.message < $1.message }
        if let error = errors.first(where: { !$0.isTransient && $0.code != .notTrusted }) { return error }
        if let error = errors.first, errors.count == 1 || !errors.contains(where: \.isTransient) { return error }
        let problems = Set(errors.map(\.message)).sorted().joined(separator: "; ")
        return LeaseClientError(
            .unreachable,
            "no controller answers: \(problems)",
            cause: errors.first(where: \.isTransient)
        )
    }
}

extension ControllerSearch.Dial {
    fileprivate var host: String { (try? HostAndPort(self.address).host) ?? self.address }
}
