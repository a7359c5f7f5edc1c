import Glibc
import HoldfastUtilities
import NIOCore

/// The connections whose clients have not logged in. Thread-safe.
///
/// If there are too many, old ones are closed to accept new ones. So clients that only keep connections open cannot
/// lock out other clients, not even those with the same address.
///
/// Each IP address has a rate limit (`ClientBudget`), which limits how many TLS handshakes it can begin. Connections
/// that have begun their handshake are closed last, because their clients would reconnect and the server would have to
/// repeat the handshake.
final class AnonymousClients: Sendable {
    private struct Connection {
        var id: UInt64
        var opened: NIODeadline
        var close: @Sendable () -> Void
        var hasBegunHandshake = false
    }

    private struct Address {
        /// The connections from this IP address that have not logged in, oldest first.
        var connections: [Connection] = []
        let budget: ClientBudget

        /// The connections whose TLS handshake has not begun, because the client has sent nothing or is delayed by the
        /// rate limit of its address.
        var unstarted: [Connection] { self.connections.filter { !$0.hasBegunHandshake } }

        /// Removes and returns the connection that the server should close when there are too many.
        ///
        /// This is normally the oldest connection that has not begun its TLS handshake. But if at least three quarters
        /// of the connections have begun their handshake, it is the oldest connection of all. Without this exception,
        /// stalled handshakes could fill all slots, and each new connection would be closed before it could begin its
        /// handshake.
        mutating func removeLeastValuable() -> Connection {
            let hasEnough = self.connections.count { !$0.hasBegunHandshake } * 4 > self.connections.count
            return self.connections.remove(at: self.connections.firstIndex { hasEnough && !$0.hasBegunHandshake } ?? 0)
        }
    }

    /// `closeExcess` does not close connections that are younger than this, even if their IP address has too many. Many
    /// legitimate clients on one host can start at once.
    private static let gracePeriod = TimeAmount.seconds(2)

    private let limits: HTTPServerLimits
    private let sharedBudget: ClientBudget
    private let state = Locked<(addresses: [String: Address], count: Int)>(([:], 0))

    init(limits: HTTPServerLimits) {
        self.limits = limits
        self.sharedBudget = ClientBudget(bytesPerSecond: 4 * limits.anonymousBytesPerSecond)
    }

    /// Adds a connection, and returns the rate limits that apply to it: that of its IP address, and the one that all
    /// addresses share. If there are too many connections, closes one from the address that has the most.
    ///
    /// - Parameter loggedIn: the number of connections whose clients have logged in.
    func add(_ id: UInt64, from address: String, loggedIn: Int, close: @escaping @Sendable () -> Void) -> [ClientBudget]
    {
        let limit = min(
            self.limits.anonymousConnections,
            self.limits.connections + HTTPServerLimits.spareConnections - loggedIn
        )
        let (budget, oldest) = self.state.withLock { state in
            var oldest: Connection?
            if state.count >= max(limit, 1),
                let busiest = state.addresses.max(by: { $0.value.connections.count < $1.value.connections.count })?.key
            {
                oldest = state.addresses[busiest]?.removeLeastValuable()
            } else {
                state.count += 1
            }
            var entry =
                state.addresses.removeValue(forKey: Self.network(of: address))
                ?? Address(budget: ClientBudget(bytesPerSecond: self.limits.anonymousBytesPerSecond))
            entry.connections.append(Connection(id: id, opened: .now(), close: close))
            state.addresses[Self.network(of: address)] = entry
            return (entry.budget, oldest)
        }
        oldest?.close()
        return [budget, self.sharedBudget]
    }

    func beginHandshake(_ id: UInt64, from address: String) {
        let network = Self.network(of: address)
        self.state.withLock { state in
            guard let index = state.addresses[network]?.connections.firstIndex(where: { $0.id == id }) else { return }
            state.addresses[network]?.connections[index].hasBegunHandshake = true
        }
    }

    /// Removes a connection that was closed, or whose client has logged in.
    func remove(_ id: UInt64, from address: String) {
        let network = Self.network(of: address)
        self.state.withLock { state in
            guard let index = state.addresses[network]?.connections.firstIndex(where: { $0.id == id }) else { return }
            state.addresses[network]?.connections.remove(at: index)
            state.count -= 1
        }
    }

    /// Enforces `anonymousConnectionsPerAddress`. If an IP address has more connections that have not begun their TLS
    /// handshake, closes the oldest of them. Returns the affected addresses. Call this regularly.
    func closeExcess(now: NIODeadline) -> [String] {
        let excess = self.state.withLock { state in
            state.addresses = state.addresses.filter { !$0.value.connections.isEmpty || !$0.value.budget.isUnused }
            return state.addresses.mapValues {
                $0.unstarted.dropLast(self.limits.anonymousConnectionsPerAddress).filter {
                    now - $0.opened > Self.gracePeriod
                }
            }
        }
        for connection in excess.values.joined() { connection.close() }
        return excess.filter { !$0.value.isEmpty }.map(\.key)
    }

    /// Returns the key under which the limits of an IP address are counted. All IPv6 addresses in a /64 network share
    /// one key, because one host can use all of them.
    static func network(of address: String) -> String {
        var bytes = [UInt8](repeating: 0, count: 16)
        guard !address.contains("."), inet_pton(AF_INET6, String(address.prefix { $0 != "%" }), &bytes) == 1 else {
            return address
        }
        let prefix = try? SocketAddress(
            packedIPAddress: ByteBuffer(bytes: bytes.prefix(8) + repeatElement(0, count: 8)),
            port: 0
        )
        return "\(prefix?.ipAddress ?? address)/64"
    }
}
