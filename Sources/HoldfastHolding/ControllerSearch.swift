package import HoldfastUtilities

/// Decides which controller a client uses, and when it opens connections.
///
/// This type has no side effects. The client library carries out the actions that it returns.
///
/// A search begins when a caller needs a connection and there is none in use. The search tries the addresses in order,
/// and waits briefly for each address before it also tries the next. A handshake continues even if another connection
/// is chosen first, and its connection is kept as a spare for the next search. So a client with a slow link does not
/// need a new handshake after each failure.
///
/// A search also begins when the current controller is silent; see `SilenceDetector`. The client keeps using that
/// controller until a new handshake has shown that another one answers. The search ends if the silent controller
/// responds first.
package struct ControllerSearch: Sendable {
    /// An attempt to connect and log in. It also identifies the resulting connection.
    package struct Dial: Sendable, Hashable {
        package let address: String
        package let number: Int
    }

    package enum Event: Sendable {
        /// A caller waits for a connection.
        case needed
        /// Pass this event whenever `deadline` has passed.
        case timer
        /// `isShared` is true if the address can lead to several controllers, as that of a load balancer does.
        case connected(Dial, isShared: Bool)
        /// The connection attempt has failed. `isPermanent` is true if another attempt would fail too, for example
        /// because the account's token is wrong.
        case failed(Dial, isPermanent: Bool)
        /// The answer to `Action.lookUp`. `hasNewAddress` is true if DNS has returned an IP address that this
        /// connection attempt does not use.
        case lookedUp(Dial, hasNewAddress: Bool)
        /// The connection cannot be used any more.
        case broken(Dial)
        /// Switch to another controller, because a call on this connection has failed or its answer is overdue. The
        /// connection itself is still open.
        case leave(Dial)
        /// The controller has become silent, or has responded after its silence.
        case silenceChanged(Dial, isSilent: Bool)
        /// Connect to this address while calls continue on the current connection, and then use the new one.
        case prefer(String)
        /// The configuration has changed. Connection attempts in progress are dropped, because they may use an outdated
        /// account token.
        case configured([String], keepsConnections: Bool)
        /// The cluster has reported the addresses of its members.
        case members([String])
    }

    package enum Action: Sendable, Hashable {
        case dial(Dial)
        /// Look up the host name of this connection attempt again, to find out whether its IP addresses have changed.
        case lookUp(Dial)
        /// Use this connection for all new calls, including those that wait.
        case use(Dial)
        /// Send the calls that a silent controller has not answered to another one too, as far as the `RetryBudget`
        /// allows. The first response to each call counts.
        case repeatCalls(of: Dial, on: Dial)
        /// Use this connection for no new calls. `hasFailed` is false if the client only prefers another one.
        case stopUsing(Dial, hasFailed: Bool)
        /// Release this connection, or ignore the result of this attempt if it is still connecting. Calls in progress
        /// continue.
        case drop(Dial)
        /// Every address has failed. Report this to the callers that wait.
        case giveUp
    }

    private struct Handshake {
        let dial: Dial
        let start: Uptime
        /// Whether this handshake is a retry at an address that has already failed in the current search. If so, the
        /// search may give up without waiting for the handshake.
        var isOptional: Bool
        /// Whether DNS has returned new IP addresses for the host since this handshake began.
        var isOutdated = false
        /// When to ask the name server again. Nil while a look-up is in progress, and when the handshake is outdated.
        var nextLookUp: Uptime?
    }

    /// How long a search tries an address before it also tries the next. This is also the pause before a failed address
    /// is tried again, and between two DNS look-ups during a handshake.
    private static let delay = Duration.milliseconds(500)
    /// The largest number of handshakes in progress at one address.
    package static let mostHandshakes = 6

    private var configured: [String]
    private var members: [String] = []
    /// The addresses in the order in which a search tries them.
    private var addresses: [String] = []
    private var handshakes: [Handshake] = []
    /// The open connections that are not in use, at most one for each address. The oldest one is first.
    private var spares: [(dial: Dial, hasFailed: Bool)] = []
    /// During a search, the addresses that have failed and when they may be tried again. Nil if no search is in
    /// progress.
    private var retryTimes: [String: Uptime?]?
    private var preferred: Dial?
    /// The connections whose controller is silent, and whose calls have not been repeated yet.
    private var silent: [Dial] = []
    /// Whether the current connection has failed earlier. The client uses such a connection only if no new handshake
    /// has finished, and replaces it with the next new connection.
    private var hasCurrentFailed = false
    private var lastNumber = 0
    private var random: SeededGenerator
    /// Limits how often the client replaces an open connection, because its controller is silent, or in order to reach
    /// another controller through a load balancer.
    private var replacements = TokenBucket(capacity: 4, interval: .seconds(2))
    private var nextDial: Uptime?

    /// The connection in use.
    package private(set) var current: Dial?
    /// Whether the latest connection was made through an address that can lead to several controllers, such as that of
    /// a load balancer. Nil before the first connection.
    package private(set) var isShared: Bool?

    /// Creates the state before the first connection.
    ///
    /// - Parameter seed: determines the order of the addresses, so that clients are spread over the controllers.
    package init(addresses: [String], isShared: Bool? = nil, seed: UInt64) {
        self.configured = addresses
        self.isShared = isShared
        self.random = SeededGenerator(seed: seed)
        _ = self.updateAddresses()
    }

    /// When the caller must pass the next `Event.timer`. Nil if no timer is needed.
    package var deadline: Uptime? { (self.handshakes.map(\.nextLookUp) + [self.nextDial]).compactMap { $0 }.min() }

    package mutating func handle(_ event: Event, now: Uptime) -> [Action] {
        var actions = self.apply(event, now: now)
        self.nextDial = nil
        if self.retryTimes != nil { actions += self.continueSearch(now: now) }
        for index in self.handshakes.indices {
            guard let due = self.handshakes[index].nextLookUp, due <= now else { continue }
            self.handshakes[index].nextLookUp = nil
            actions.append(.lookUp(self.handshakes[index].dial))
        }
        return actions
    }

    // MARK: Events

    private mutating func apply(_ event: Event, now: Uptime) -> [Action] {
        switch event {
        case .timer: return []
        case .needed:
            if let current = self.current { return [.use(current)] }
            self.retryTimes = self.retryTimes ?? [:]
            return []
        case .connected(let dial, let isShared):
            guard self.endHandshake(dial) else { return [.drop(dial)] }
            var actions = self.keep(dial, hasFailed: false)
            if exchange(&self.isShared, with: isShared) != isShared { actions += self.updateAddresses() }
            if dial == self.preferred { return actions + self.move(to: dial) }
            guard self.hasCurrentFailed || self.retryTimes != nil, let current = self.current else { return actions }
            actions += self.repeatCalls(on: dial)
            return actions + self.leave(current) + self.keep(current, hasFailed: true) + self.use(dial)
        case .failed(let dial, let isPermanent):
            guard self.endHandshake(dial) else { return [] }
            self.retryTimes?.updateValue(isPermanent ? nil : now + Self.delay, forKey: dial.address)
            return []
        case .lookedUp(let dial, let hasNewAddress):
            guard let index = self.handshakes.firstIndex(where: { $0.dial == dial }) else { return [] }
            self.handshakes[index].isOutdated = hasNewAddress
            self.handshakes[index].nextLookUp = hasNewAddress ? nil : now + Self.delay
            return []
        case .broken(let dial):
            self.spares.removeAll { $0.dial == dial }
            self.silent.removeAll { $0 == dial }
            return (dial == self.current ? self.leave(dial) : []) + [.drop(dial)]
        case .leave(let dial):
            guard dial == self.current else { return [] }
            // If the client connects through a load balancer, drop the spare connections too, because they can lead to
            // the same failed controller. Opening a new connection avoids that controller, because a handshake succeeds
            // only with a controller that answers.
            if self.isShared == true, self.replacements.take(now: now) {
                return self.leave(dial) + [.drop(dial)] + self.dropConnections { _ in true }
            }
            guard self.addresses.count > 1 else { return [] }
            return self.leave(dial) + self.keep(dial, hasFailed: true)
        case .silenceChanged(let dial, let isSilent):
            self.silent = self.silent.filter { $0 != dial } + (isSilent ? [dial] : [])
            guard dial == self.current else { return self.current.map { self.repeatCalls(on: $0) } ?? [] }
            if !isSilent {
                self.endSearch()
            } else if self.retryTimes == nil, self.replacements.take(now: now) {
                (self.retryTimes, self.preferred) = ([:], nil)
            }
            return []
        case .prefer(let address):
            guard self.isShared == false, self.retryTimes == nil, self.addresses.contains(address),
                let current = self.current, current.address != address,
                !self.handshakes.contains(where: { $0.dial.address == address })
            else { return [] }
            // Open a new connection to the preferred address even if there is a spare one. A spare connection may be
            // broken without any sign of it.
            let dial = self.beginHandshake(address, now: now)
            self.preferred = dial
            return [.dial(dial)]
        case .configured(let addresses, let keepsConnections):
            self.configured = addresses
            self.retryTimes?.removeAll()
            let dropped = exchange(&self.handshakes, with: []).map { Action.drop($0.dial) }
            return dropped + self.dropConnections { _ in !keepsConnections } + self.updateAddresses()
        case .members(let addresses):
            self.members = addresses
            return self.updateAddresses()
        }
    }

    /// Stops using the current connection, and makes its address the last one to try.
    private mutating func leave(_ dial: Dial) -> [Action] {
        (self.current, self.preferred) = (nil, nil)
        if let index = self.addresses.firstIndex(of: dial.address) {
            self.addresses.append(self.addresses.remove(at: index))
        }
        return [.stopUsing(dial, hasFailed: true)]
    }

    /// Repeats the calls of silent controllers on `dial`, unless its controller is silent too.
    private mutating func repeatCalls(on dial: Dial) -> [Action] {
        self.silent.contains(dial) ? [] : exchange(&self.silent, with: []).map { .repeatCalls(of: $0, on: dial) }
    }

    /// Switches to the preferred connection `dial`. Keeps the previous connection as a spare, and tries it first if the
    /// new one fails.
    private mutating func move(to dial: Dial) -> [Action] {
        guard let previous = self.current else { return [] }
        self.addresses = [previous.address] + self.addresses.filter { $0 != previous.address }
        return [.stopUsing(previous, hasFailed: false)] + self.keep(previous, hasFailed: false) + self.use(dial)
    }

    /// Adds a spare connection. If there already is a spare connection to the same address, keeps only one of them. It
    /// prefers a connection that has not failed, and otherwise the newer connection.
    private mutating func keep(_ dial: Dial, hasFailed: Bool) -> [Action] {
        var actions: [Action] = []
        if let index = self.spares.firstIndex(where: { $0.dial.address == dial.address }) {
            if hasFailed, !self.spares[index].hasFailed { return [.drop(dial)] }
            actions = [.drop(self.spares.remove(at: index).dial)]
        }
        self.spares.append((dial, hasFailed))
        return actions
    }

    private mutating func updateAddresses() -> [Action] {
        let all = Set(self.configured + (self.isShared == true ? [] : self.members))
        self.addresses =
            self.addresses.filter(all.contains) + all.subtracting(self.addresses).sorted().shuffled(using: &self.random)
        return self.dropConnections { !all.contains($0.address) }
    }

    private mutating func dropConnections(where isDropped: (Dial) -> Bool) -> [Action] {
        var actions = self.spares.map(\.dial).filter(isDropped).map(Action.drop)
        self.spares.removeAll { isDropped($0.dial) }
        if let current = self.current, isDropped(current) {
            self.current = nil
            actions += [.stopUsing(current, hasFailed: false), .drop(current)]
        }
        return actions
    }

    // MARK: Searching

    private mutating func continueSearch(now: Uptime) -> [Action] {
        // A spare connection may be broken without any sign of it, so it does not replace one that is only silent.
        let spares = self.current == nil ? self.spares : []
        if let spare = spares.first(where: { !$0.hasFailed }) { return self.use(spare.dial) }
        var addresses = self.addresses
        if self.isShared != true { addresses.removeAll { $0 == self.current?.address } }
        // If all addresses have failed, also try those that the cluster has reported for its members. They come last,
        // because clients behind a load balancer often cannot reach them.
        if self.haveFailed(addresses) { addresses += self.members.filter { !self.addresses.contains($0) } }
        if self.haveFailed(addresses), spares.isEmpty {
            self.endSearch()
            return [.giveUp]
        }
        var actions: [Action] = []
        for address in addresses {
            if let spare = spares.first(where: { $0.dial.address == address }) {
                return actions + self.use(spare.dial)
            }
            if let time = self.timeOfNextDial(to: address), time <= now {
                actions.append(.dial(self.beginHandshake(address, now: now)))
            }
            self.wake(at: self.timeOfNextDial(to: address))
            // Wait a moment for the first handshake at this address, before the next address is tried too.
            guard let first = self.handshakes.first(where: { $0.dial.address == address }), !first.isOptional,
                !first.isOutdated, now < first.start + Self.delay
            else { continue }
            self.wake(at: first.start + Self.delay)
            return actions
        }
        return spares.first.map { actions + self.use($0.dial) } ?? actions
    }

    /// Whether each of the addresses has failed in this search, and all handshakes still in progress at these addresses
    /// are retries.
    private func haveFailed(_ addresses: [String]) -> Bool {
        addresses.allSatisfy { self.retryTimes?.keys.contains($0) == true }
            && !self.handshakes.contains { !$0.isOptional && addresses.contains($0.dial.address) }
    }

    /// When the search may begin another handshake at `address`. Nil if waiting alone does not allow one, for example
    /// because the current handshake must end first.
    private func timeOfNextDial(to address: String) -> Uptime? {
        guard let earliest = self.retryTimes?[address, default: .zero] else { return nil }
        let all = self.handshakes.filter { $0.dial.address == address }
        guard all.count < Self.mostHandshakes else { return nil }
        guard let latest = all.last, !latest.isOutdated else { return earliest }
        // Allow another handshake at the same address only if it can reach a different controller, as it can through a
        // load balancer (`isShared`).
        if self.isShared == true { return max(earliest, latest.start + Self.delay / 2) }
        let mayBeShared = self.isShared == nil && self.addresses.count == 1
        return mayBeShared && all.count == 1 ? max(earliest, latest.start + .seconds(2)) : nil
    }

    private mutating func wake(at time: Uptime?) { self.nextDial = [self.nextDial, time].compactMap { $0 }.min() }

    private mutating func use(_ dial: Dial) -> [Action] {
        self.hasCurrentFailed = self.spares.contains { $0.dial == dial && $0.hasFailed }
        self.spares.removeAll { $0.dial == dial }
        self.current = dial
        self.endSearch()
        return self.repeatCalls(on: dial) + [.use(dial)]
    }

    private mutating func endSearch() {
        (self.retryTimes, self.nextDial) = (nil, nil)
        for index in self.handshakes.indices { self.handshakes[index].isOptional = false }
    }

    private mutating func beginHandshake(_ address: String, now: Uptime) -> Dial {
        self.lastNumber += 1
        let dial = Dial(address: address, number: self.lastNumber)
        let isOptional = self.retryTimes?.keys.contains(address) == true
        self.handshakes.append(Handshake(dial: dial, start: now, isOptional: isOptional, nextLookUp: now))
        return dial
    }

    /// Removes the handshake of `dial`. Returns false if there is none, because it was dropped earlier.
    private mutating func endHandshake(_ dial: Dial) -> Bool {
        self.handshakes.firstIndex { $0.dial == dial }.map { self.handshakes.remove(at: $0) } != nil
    }
}
