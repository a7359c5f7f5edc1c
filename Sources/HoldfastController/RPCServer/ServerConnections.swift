import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import Logging
import NIOCore
import Synchronization

/// An HTTP connection or a WebSocket of the server. All methods must be called on the connection's event loop.
protocol ServerConnection: AnyObject {
    /// Closes the connection if it has exceeded a time limit. The server calls this regularly.
    func checkTimeouts(now: NIODeadline)
    /// Rejects new requests, and closes the connection when the current ones are answered.
    func drain()
    /// Closes the connection without waiting for responses. A WebSocket first sends a close frame.
    func abort()
    /// Closes the channel without a WebSocket close frame.
    func closeChannel()
}

/// The server's connections on one event loop. Used only on that event loop, so it needs no lock.
///
/// All these connections share one queue for their responses. If many threads answer requests at the same time, they
/// can then wake the event loop once for all responses, and not for each of them.
final class ServerConnections {
    /// The queue that passes responses from any thread to this event loop.
    let responses: EventLoopQueue<RPCSession.Response>
    let scheduler: SessionScheduler
    private let eventLoop: any EventLoop
    private var connections: [UInt64: any ServerConnection] = [:]
    /// A promise for each call of `close` that has not completed yet.
    private var closePromises: [EventLoopPromise<Void>] = []
    /// Whether the server is stopping. New connections are then closed immediately.
    private(set) var isDraining = false

    /// A weak reference to this object, for the closure of `responses`. With a strong reference, the closure and this
    /// object would retain each other.
    private struct Target {
        weak var connections: ServerConnections?
    }

    init(eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
        self.scheduler = SessionScheduler(eventLoop: eventLoop)
        let target = NIOLoopBoundBox(Target(), eventLoop: eventLoop)
        self.responses = EventLoopQueue(eventLoop: eventLoop) { responses in
            target.value.connections?.send(responses)
        }
        target.value.connections = self
    }

    /// Sends all responses of each connection with one flush.
    private func send(_ responses: [RPCSession.Response]) {
        var sessions: [RPCSession] = []
        var rest = responses[...]
        while let id = rest.first?.connection {
            let series = rest.prefix { $0.connection == id }
            rest.removeFirst(series.count)
            guard let session = self.connections[id] as? RPCSession else { continue }
            session.enqueue(series)
            sessions.append(session)
        }
        for session in sessions { session.proceed() }
    }

    /// Adds a connection. If there is one with the same id, replaces it. This happens after an upgrade to a WebSocket.
    func insert(_ connection: any ServerConnection, id: UInt64) { self.connections[id] = connection }

    func contains(id: UInt64) -> Bool { self.connections[id] != nil }

    func remove(id: UInt64) {
        self.connections[id] = nil
        if self.connections.isEmpty { self.completeClosing() }
    }

    func checkTimeouts() {
        let now = NIODeadline.now()
        self.forEach { $0.checkTimeouts(now: now) }
    }

    /// Rejects new requests, and closes each connection when its current requests are answered. Connections that are
    /// still open at `deadline` are closed without waiting for responses. The future completes when no connection is
    /// left, or at the latest one second after `deadline + closeTimeout`.
    func close(deadline: NIODeadline, closeTimeout: TimeAmount) -> EventLoopFuture<Void> {
        self.isDraining = true
        if self.connections.isEmpty { return self.eventLoop.makeSucceededVoidFuture() }
        let promise = self.eventLoop.makePromise(of: Void.self)
        self.closePromises.append(promise)
        self.forEach { $0.drain() }
        let eventLoop = self.eventLoop.assumeIsolated()
        let steps = [
            eventLoop.scheduleTask(deadline: deadline) { self.forEach { $0.abort() } },
            eventLoop.scheduleTask(deadline: deadline + closeTimeout) { self.forEach { $0.closeChannel() } },
            // Complete the future even if some connections are still open. The TLS handler waits for the other end
            // before it closes a connection, which can take longer.
            eventLoop.scheduleTask(deadline: deadline + closeTimeout + .seconds(1)) { self.completeClosing() },
        ]
        return promise.futureResult.always { _ in for step in steps { step.cancel() } }
    }

    private func completeClosing() {
        for promise in self.closePromises { promise.succeed() }
        self.closePromises = []
    }

    /// Calls `body` for each connection. Iterates over a copy, because `body` can remove connections.
    private func forEach(_ body: (any ServerConnection) -> Void) {
        for connection in Array(self.connections.values) { body(connection) }
    }
}

/// The state that all connections of a server share. Thread-safe.
final class ServerContext: Sendable {
    let limits: HTTPServerLimits
    let router: HTTPRouter
    let logger: Logger
    let loops: [(eventLoop: any EventLoop, connections: NIOLoopBound<ServerConnections>)]
    let anonymous: AnonymousClients
    private let loopIndices: [ObjectIdentifier: Int]
    private let openConnections = Atomic<Int>(0)
    private let loggedInConnections = Atomic<Int>(0)
    private let nextWarnings = Locked<[String: NIODeadline]>([:])
    private static let lastID = Atomic<UInt64>(0)

    init(
        limits: HTTPServerLimits,
        router: @escaping HTTPRouter,
        logger: Logger,
        loops: [(eventLoop: any EventLoop, connections: NIOLoopBound<ServerConnections>)]
    ) {
        self.limits = limits
        self.router = router
        self.logger = logger
        self.loops = loops
        self.anonymous = AnonymousClients(limits: limits)
        self.loopIndices = Dictionary(
            uniqueKeysWithValues: loops.enumerated().map { (ObjectIdentifier($1.eventLoop), $0) }
        )
    }

    var connectionCount: Int { self.openConnections.load(ordering: .acquiring) }

    /// The server's connections on `eventLoop`. Call this only on that event loop.
    func connections(on eventLoop: any EventLoop) -> ServerConnections {
        guard let index = self.loopIndices[ObjectIdentifier(eventLoop)] else {
            preconditionFailure("the channel uses an event loop of another group than the server")
        }
        return self.loops[index].connections.value
    }

    /// Counts a new connection and returns its id.
    func admit() -> UInt64 {
        self.openConnections.add(1, ordering: .relaxed)
        return Self.lastID.add(1, ordering: .relaxed).newValue
    }

    /// The number of connections whose clients have logged in, including connections of other controllers.
    var loggedInCount: Int { self.loggedInConnections.load(ordering: .relaxed) }

    func loggedIn() { self.loggedInConnections.add(1, ordering: .relaxed) }

    func loggedOut() { self.loggedInConnections.subtract(1, ordering: .relaxed) }

    /// Logs a warning that clients can cause, but at most once a minute for each `topic`.
    func warn(_ topic: String, _ message: @autoclosure () -> Logger.Message) {
        let isDue = self.nextWarnings.withLock { next in
            guard next[topic] ?? .distantPast <= .now() else { return false }
            next[topic] = .now() + .minutes(1)
            return true
        }
        if isDue { self.logger.warning(message()) }
    }

    /// Removes a connection from the server. Call this when the connection is closed, or when it is upgraded to a
    /// protocol other than WebSocket. Must be called on the connection's event loop.
    func release(id: UInt64, on eventLoop: any EventLoop) {
        let connections = self.connections(on: eventLoop)
        guard connections.contains(id: id) else { return }
        // Update the count first. Removing the last connection completes `HTTPServer.close`, and the count must be 0 by
        // then.
        self.openConnections.subtract(1, ordering: .releasing)
        connections.remove(id: id)
    }
}
