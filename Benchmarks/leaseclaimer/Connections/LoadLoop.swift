import DequeModule
import HeapModule
import HoldfastLoadReport
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import NIOCore

/// The connections, timers, counters and `Workload` of a run. It exists until the process ends.
///
/// This class is used only on its event loop, so it needs no locks. This program often runs on the same processors as
/// the cluster, so it must use little processor time. Therefore, most operations are sent and answered without creating
/// a task or a JSON value.
final class LoadLoop {
    /// The purpose of a timer.
    enum TimerKind: UInt8, Sendable {
        case workload, connection
        /// The timer is due when a call of the connection times out.
        case timeouts
    }

    private struct Timer: Comparable {
        var due: Instant
        var kind: TimerKind
        /// For a workload's timer, a number that the workload has chosen. For the other kinds, the index of the
        /// connection.
        var index: Int32
        /// A number with which the code that set the timer recognizes an outdated timer, because timers cannot be
        /// cancelled. That code gives each new timer a higher number, and ignores a timer that fires with an older
        /// number.
        var generation: UInt32

        static func < (left: Timer, right: Timer) -> Bool { left.due < right.due }
    }

    let eventLoop: any EventLoop
    let options: LoadOptions
    let target: LoadTarget
    private(set) var connections: [LoadConnection] = []
    private(set) var workload: (any Workload)?
    /// The counters since the last report.
    var counts = LoopReport()
    var random = SeededGenerator(seed: .random(in: .min ... .max))

    /// The connections that wait to be opened, because `--dials` limits the number of simultaneous connection attempts.
    var connectQueue: Deque<LoadConnection> = []
    private var connecting = 0
    var openConnections = 0
    var lastConnectFailure: String?

    /// The number of operations that were sent and have no response yet.
    private(set) var outstanding = 0
    /// The workload's totals at the time of the last report. The next report contains only the increase since then.
    private var reported = (lost: 0, failedExtends: 0)
    private var timers = Heap<Timer>()
    private var alarm: (task: Scheduled<Void>, due: Instant)?
    private var unflushed: [LoadConnection] = []
    private var requests: LeaseRequestWriter
    /// The array for the answers in a response. It is stored here, so that the next response can reuse its memory.
    private var answers: [Answer] = []

    /// Creates the workload and the connections. The connections are not opened yet.
    init(on eventLoop: any EventLoop, options: LoadOptions, target: LoadTarget) {
        self.eventLoop = eventLoop
        self.options = options
        self.target = target
        self.requests = LeaseRequestWriter(
            account: target.account,
            prefix: options.prefix,
            runID: options.runID,
            namespace: options.namespace
        )
        self.connections = (0..<options.connectionCount(controllers: target.controllers.count)).map { index in
            var account = target.account
            if case .juju(let plan) = options.kind { account = plan.unit(index, prefix: options.prefix).tag }
            return LoadConnection(Int32(index), loop: self, account: account, controller: index)
        }
        self.workload =
            switch options.kind {
            case .contend: preconditionFailure("contenders use the client library")
            case .open(let plan): OpenWorkload(loop: self, plan: plan)
            case .juju(let plan): JujuWorkload(loop: self, plan: plan)
            }
    }

    // MARK: Opening connections

    /// Begins to open the connections, and returns their number.
    func connectAll(now: Instant) -> Int {
        for connection in self.connections { connection.connect(now: now) }
        return self.connections.count
    }

    func connectNext() {
        while self.connecting < self.options.dials, let next = self.connectQueue.popFirst() {
            guard next.state == .queued else { continue }
            self.connecting += 1
            next.startConnecting()
        }
    }

    func connectionAttemptEnded() {
        self.connecting -= 1
        self.connectNext()
    }

    // MARK: Timers

    /// Sets a timer. When it is due, `timerFired` of the workload or the connection is called. For
    /// `TimerKind.timeouts`, the connection's overdue calls fail instead.
    ///
    /// The time is rounded up to a whole millisecond, so that several timers can share one wake-up of the event loop.
    ///
    /// - Parameter isExact: whether to use the exact time instead. The timer is then at most about 0.1 ms late, unless
    ///   the event loop is busy.
    func schedule(_ kind: TimerKind, _ index: Int32, generation: UInt32, at due: Instant, isExact: Bool = false) {
        var due = due
        if !isExact { due.nanoseconds = (due.nanoseconds + 999_999) / 1_000_000 * 1_000_000 }
        self.timers.insert(Timer(due: due, kind: kind, index: index, generation: generation))
    }

    private func wakeUp() {
        self.alarm = nil
        let now = Instant.now
        while let timer = self.timers.min, timer.due <= now {
            self.timers.removeMin()
            self.fire(timer, now)
        }
        self.flush(now)
    }

    private func fire(_ timer: Timer, _ now: Instant) {
        switch timer.kind {
        case .workload: self.workload?.timerFired(timer.index, generation: timer.generation, now: now)
        case .connection: self.connections[Int(timer.index)].timerFired(generation: timer.generation, now: now)
        case .timeouts:
            let connection = self.connections[Int(timer.index)]
            // Ignore an outdated timer. Another one is already set for the next time-out.
            guard connection.calls.nextTimeout <= now else { return }
            let calls = connection.calls.removeTimedOut(now: now)
            for call in calls { self.fail(call, CallFailure(reason: "no answer in time"), now: now) }
            // Drop the connection if no message has arrived on it since a timed-out call was sent. The connection must
            // be broken then, because a working controller responds before a call's deadline, even if it could not
            // complete the call.
            if calls.contains(where: { $0.sent > connection.lastMessageTime }) { return connection.drop(now: now) }
            self.scheduleTimeouts(of: connection)
            if !calls.isEmpty { self.workload?.callEnded(on: connection, now: now) }
        }
    }

    private func scheduleTimeouts(of connection: LoadConnection) {
        guard connection.calls.nextTimeout < .distantFuture else { return }
        self.schedule(.timeouts, connection.index, generation: 0, at: connection.calls.nextTimeout)
    }

    /// Sends the buffered messages, with one write for each connection. Also schedules the next wake-up for the timers.
    /// Call this method at the end of each callback from the event loop.
    func flush(_ now: Instant) {
        self.flushConnections()
        guard let next = self.timers.min?.due, next < self.alarm?.due ?? .distantFuture else { return }
        self.alarm?.task.cancel()
        // Wait at least 0.1 ms, because handling many timers in one wake-up needs less processor time than waking up
        // for each.
        let delay = max(next - now, .microseconds(100))
        self.alarm = (self.eventLoop.assumeIsolated().scheduleTask(in: delay) { self.wakeUp() }, next)
    }

    /// Sends the frames that were written so far.
    func flushConnections() {
        // Do not use a `for` loop here. A failed write can make the workload use other connections, which are then
        // added to the array.
        var index = 0
        while index < self.unflushed.count {
            self.unflushed[index].flush()
            index += 1
        }
        self.unflushed.removeAll(keepingCapacity: true)
    }

    // MARK: Calls

    /// Sends a call to the `Lease` facade (a named group of API methods). If the call fails, for example because there
    /// is no response before its deadline, `failed` of the workload is called.
    ///
    /// - Parameter lease: see `LeaseRequestWriter.write`.
    /// - Returns: the request id, or `nil` if the connection is not open. In that case, `failed` is not called.
    @discardableResult
    func send(
        _ call: Call,
        _ terms: LeaseRequestWriter.Terms,
        on connection: LoadConnection,
        lease: (_ owner: Int32) -> Int
    ) -> UInt32? {
        self.send(call, on: connection) { id, message in
            self.requests.write(call, terms, id: id, to: &message, lease: lease)
        }
    }

    /// Sends a call. The closure `write` receives the request id, and appends the request as JSON to the message.
    func send(
        _ call: Call,
        on connection: LoadConnection,
        write: (_ id: UInt32, _ message: inout JSONWriter) -> Void
    ) -> UInt32? {
        guard connection.isOpen || call.operation == .login else { return nil }
        let isFirstTimeout = call.deadline < connection.calls.nextTimeout
        let id = connection.calls.insert(call)
        if isFirstTimeout { self.scheduleTimeouts(of: connection) }
        self.counts[call.operation].totals.started += call.count
        if call.operation.isMeasured { self.outstanding += call.count }
        var message = ByteBufferAllocator().buffer(capacity: 128 * (call.count + 1))
        message.writeJSON { write(id, &$0) }
        connection.write(message)
        if !exchange(&connection.needsFlush, with: true) { self.unflushed.append(connection) }
        return id
    }

    /// Processes a message that arrived on `connection`.
    func received(_ message: ByteBuffer, on connection: LoadConnection, now: Instant) {
        connection.lastMessageTime = now
        var answers = self.answers
        self.answers = []
        defer { self.answers = answers }
        guard let response = try? LeaseResponse(message, answers: &answers) else { return connection.drop(now: now) }
        // Ignore the response if its call has already timed out.
        guard let call = UInt32(exactly: response.id).flatMap({ connection.calls.remove($0) }) else { return }
        self.finish(call, response.failure(of: call, answers: answers), answers, on: connection, now)
        self.workload?.callEnded(on: connection, now: now)
    }

    private func finish(
        _ call: Call,
        _ failure: CallFailure?,
        _ answers: [Answer],
        on connection: LoadConnection,
        _ now: Instant
    ) {
        if let failure { return self.fail(call, failure, now: now) }
        guard call.operation.isMeasured else {
            if call.operation == .login { connection.loggedIn(now: now) }
            return
        }
        self.counts[call.operation].record(answers, latency: call.latency(at: now))
        self.outstanding -= call.count
        self.workload?.received(answers, for: call, now: now)
    }

    /// Counts a call that has failed as a whole, and reports it to the workload. A failed login is reported to its
    /// connection instead, and a failed ping is ignored.
    func fail(_ call: Call, _ failure: CallFailure, now: Instant) {
        guard call.operation.isMeasured else {
            if call.operation == .login {
                self.connections[Int(call.owner)].failed("login: \(failure.reason)", now: now)
            }
            return
        }
        self.counts[call.operation].record(failure, count: call.count, latency: call.latency(at: now))
        self.outstanding -= call.count
        self.workload?.failed(call, failure, now: now)
    }

    // MARK: Reporting

    /// Returns the counters since the last report, and resets them.
    func report() -> LoopReport {
        defer { self.counts = LoopReport() }
        guard let statistics = self.workload?.statistics else { return self.counts }
        self.counts.second.held = statistics.held
        self.counts.second.lost = statistics.lost - self.reported.lost
        self.counts.second.failedExtends = statistics.extendsFailed - self.reported.failedExtends
        self.reported = (statistics.lost, statistics.extendsFailed)
        self.counts.second.waiting = self.connections.reduce(0) { $0 + $1.calls.waits }
        self.counts.second.connections = self.openConnections
        self.counts.second.outstanding = self.outstanding
        return self.counts
    }
}
