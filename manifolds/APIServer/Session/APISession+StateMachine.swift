import HoldfastController
package import NIOCore

/// The limits of one connection.
package struct SessionLimits: Sendable, Hashable {
    /// A connection without a log-in is closed after this time.
    package var loginTimeout = TimeAmount.seconds(10)
    /// The connection of a Juju agent (any client except a user) is closed if the client does not call `Pinger.Ping`
    /// for this long. Juju uses the same time.
    package var pingTimeout = TimeAmount.minutes(3)
    /// The connection is closed after this many failed log-ins.
    package var failedLogins = 10
    /// If a log-in has wrong credentials, the server waits this long, checks them again, and only then rejects them.
    /// The delay slows down guessing, and gives a follower time to receive an account that was just added.
    package var failedLoginDelay = TimeAmount.milliseconds(500)

    package init() {}
}

extension APISession {
    /// The state of one connection: the logged-in client, the calls that can be ended early, and the time-out. It has
    /// no side effects.
    struct StateMachine: Sendable {
        private enum State: Sendable {
            case anonymous(failedLogins: Int)
            case loggedIn(APIClient)
            case closed
        }

        /// The way to end a call early.
        enum Ending: Sendable {
            case cancel(Task<Void, Never>)
            /// Reply to the client with an error. A later reply of the method is then ignored.
            case answer(RPCReply)
        }

        private struct Call: Sendable {
            /// Whether the call waits for an event, for example until a lease is free. When the server stops, it ends
            /// these calls.
            var isWait: Bool
            /// How to end the call early. `nil` until `callStarted` sets it.
            var ending: Ending?
        }

        enum TimeoutAction: Equatable {
            case checkAgain(at: NIODeadline)
            case closeConnection(String)
            case none
        }

        let limits: SessionLimits
        private var state = State.anonymous(failedLogins: 0)
        private var calls: [UInt64: Call] = [:]
        private var lastCall: UInt64 = 0
        private var acceptsWaits = true
        /// The connection is closed at this time if the client has not logged in or pinged by then. `nil` if there is
        /// no time limit, because a user has logged in or the connection is closed.
        private var timeout: NIODeadline?

        init(limits: SessionLimits, now: NIODeadline) {
            self.limits = limits
            self.timeout = now + limits.loginTimeout
        }

        // MARK: Log-in and pings

        /// The logged-in client. `nil` before the log-in and after the connection has closed.
        var client: APIClient? { if case .loggedIn(let client) = self.state { client } else { nil } }

        var isClosed: Bool { if case .closed = self.state { true } else { false } }

        mutating func loggedIn(as client: APIClient, now: NIODeadline) {
            guard !self.isClosed else { return }
            self.state = .loggedIn(client)
            self.timeout = client.tag.isAgent ? now + self.limits.pingTimeout : nil
        }

        /// Counts a failed log-in. Returns true if there were too many, so that the connection must be closed.
        mutating func loginFailed() -> Bool {
            guard case .anonymous(let failed) = self.state else { return false }
            self.state = .anonymous(failedLogins: failed + 1)
            return failed + 1 >= self.limits.failedLogins
        }

        mutating func pinged(now: NIODeadline) {
            if self.client?.tag.isAgent == true { self.timeout = now + self.limits.pingTimeout }
        }

        func checkTimeout(now: NIODeadline) -> TimeoutAction {
            guard let timeout = self.timeout else { return .none }
            guard timeout <= now else { return .checkAgain(at: timeout) }
            return .closeConnection(self.client == nil ? "no login in time" : "no ping in time")
        }

        // MARK: Calls

        /// Registers a new call and returns its id. Returns `nil` if the call must be rejected. This is the case if the
        /// connection is closed, or if the server is stopping and `isWait` is true.
        ///
        /// - Parameter isWait: whether the call waits for an event, for example until a lease is free.
        mutating func beginCall(isWait: Bool) -> UInt64? {
            if case .closed = self.state { return nil }
            guard self.acceptsWaits || !isWait else { return nil }
            self.lastCall += 1
            self.calls[self.lastCall] = Call(isWait: isWait, ending: nil)
            return self.lastCall
        }

        /// Stores how the call can be ended early.
        ///
        /// - Returns: false if the call must be ended immediately. This is the case if the connection was closed after
        ///   `beginCall`, or if the server began to stop and `isWait` is true for this call.
        mutating func callStarted(_ id: UInt64, _ ending: Ending) -> Bool {
            if case .closed = self.state { return false }
            // If the call has ended already, it is not in `calls` any more, and there is nothing to store.
            guard let call = self.calls[id] else { return true }
            self.calls[id]?.ending = ending
            return !call.isWait || self.acceptsWaits
        }

        mutating func endCall(_ id: UInt64) { self.calls[id] = nil }

        /// Called when the server begins to stop. From now on, new calls for which `isWait` is true are rejected.
        /// Returns how to end the existing calls of this kind, so that `APISession` can end them.
        mutating func endWaits() -> [Ending] {
            self.acceptsWaits = false
            return self.calls.values.filter(\.isWait).compactMap(\.ending)
        }

        /// Called when the connection has closed. From now on, all new calls are rejected. Returns how to end the calls
        /// in progress, so that `APISession` can end them.
        mutating func connectionClosed() -> [Ending] {
            self.state = .closed
            self.timeout = nil
            defer { self.calls = [:] }
            return self.calls.values.compactMap(\.ending)
        }

        var callCount: Int { self.calls.count }
    }
}
