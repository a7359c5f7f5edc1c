import Dispatch
import Glibc
import HoldfastUtilities
package import NIOCore
import NIOPosix

/// Looks up host names, and uses the last known addresses while DNS is slow or fails. Thread-safe.
package final class HostResolver: Sendable {
    private struct Host {
        var addresses: [String] = []
        /// The DNS look-up in progress. Its result is stored even if all callers have stopped waiting for it.
        var lookup: EventLoopFuture<Void>?
        /// A counter that rotates the list of addresses, so that successive connections try different addresses first.
        var turn = Int.random(in: 0..<1_000)
    }

    package static let shared = HostResolver(HostResolver.askSystem)
    /// How long to wait for a DNS look-up if no address of the host is known yet. The time is this long because the
    /// system's resolver waits 5 s for each of up to three name servers.
    private static let longestWait = TimeAmount.seconds(12)
    private static let waitWithKnownAddresses = TimeAmount.milliseconds(50)

    private let hosts = Locked<[String: Host]>([:])
    private let ask: @Sendable (String) -> [String]

    /// Creates a resolver that looks up names with `ask`. That function may block, and returns the IP addresses of a
    /// name.
    init(_ ask: @escaping @Sendable (String) -> [String]) { self.ask = ask }

    /// The last known IP addresses of each name.
    package var known: [String: [String]] { self.hosts.withLock { $0.mapValues(\.addresses) }.filter { !$1.isEmpty } }

    /// Adds IP addresses that an earlier process has saved from `known`. Names that already have addresses are not
    /// changed.
    package func remember(_ known: [String: [String]]) {
        self.hosts.withLock { hosts in
            for (name, addresses) in known where hosts[name]?.addresses ?? [] == [] {
                hosts[name, default: Host()].addresses = addresses
            }
        }
    }

    /// Looks up the hosts of these `host:port` strings. Returns as soon as one host has an IP address, all look-ups
    /// have failed, or the task is cancelled.
    package func waitForAny(of addresses: [String], on loop: any EventLoop) async {
        let (results, continuation) = AsyncStream.makeStream(of: Bool.self)
        let names = addresses.compactMap { try? HostAndPort($0).host }
        for name in names {
            self.addresses(of: name, on: loop, takesTurn: false).whenSuccess {
                continuation.yield(!$0.isEmpty)
            }
        }
        _ = await results.prefix(names.count).contains(true)
    }

    /// Returns the IP addresses of a host, or an empty array if the look-up fails and none are known. If `takesTurn` is
    /// true, each call rotates the list by one. This spreads connections over the addresses, which can belong to
    /// different controllers. Otherwise the addresses have the order that the system prefers.
    package func addresses(of name: String, on loop: any EventLoop, takesTurn: Bool = true) -> EventLoopFuture<[String]>
    {
        guard !name.isIPAddress else { return loop.makeSucceededFuture([name]) }
        let answered = loop.makePromise(of: Void.self)
        let host = self.hosts.withLock { hosts in
            var host = hosts[name] ?? Host()
            host.lookup = host.lookup ?? self.lookUp(name, on: loop)
            host.turn += takesTurn ? 1 : 0
            hosts[name] = host
            return host
        }
        let limit = loop.scheduleTask(in: host.addresses.isEmpty ? Self.longestWait : Self.waitWithKnownAddresses) {
            answered.succeed()
        }
        host.lookup?.cascade(to: answered)
        return answered.futureResult.map {
            limit.cancel()
            var addresses = self.hosts.withLock { $0[name]?.addresses ?? [] }
            guard takesTurn else { return addresses }
            addresses.sort()
            return addresses.indices.map { addresses[($0 + host.turn) % addresses.count] }
        }
    }

    /// Returns the IP addresses of a host after waiting for a DNS look-up without a time limit. If the look-up fails,
    /// returns the last known addresses.
    package func newAnswer(for name: String, on loop: any EventLoop) -> EventLoopFuture<[String]> {
        guard !name.isIPAddress else { return loop.makeSucceededFuture([name]) }
        let lookup = self.hosts.withLock { hosts in
            let lookup = hosts[name]?.lookup ?? self.lookUp(name, on: loop)
            hosts[name, default: Host()].lookup = lookup
            return lookup
        }
        return lookup.hop(to: loop).map { self.hosts.withLock { $0[name]?.addresses ?? [] } }
    }

    private func lookUp(_ name: String, on loop: any EventLoop) -> EventLoopFuture<Void> {
        DispatchQueue(label: "DNS").asyncWithFuture(eventLoop: loop) {
            let addresses = self.ask(name)
            self.hosts.withLock { hosts in
                hosts[name]?.lookup = nil
                if !addresses.isEmpty { hosts[name]?.addresses = addresses }
            }
        }
    }

    @Sendable private static func askSystem(_ name: String) -> [String] {
        var (hints, list) = (addrinfo(), UnsafeMutablePointer<addrinfo>?.none)
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        guard getaddrinfo(name, nil, &hints, &list) == 0, let list else { return [] }
        defer { freeaddrinfo(list) }
        return sequence(first: list.pointee) { $0.ai_next?.pointee }.prefix(64).compactMap { entry in
            var text = [CChar](repeating: 0, count: 64)
            guard getnameinfo(entry.ai_addr, entry.ai_addrlen, &text, 64, nil, 0, NI_NUMERICHOST) == 0 else {
                return nil
            }
            return String(validating: text.prefix { $0 != 0 }, as: UTF8.self)
        }
    }
}

/// A resolver for SwiftNIO that returns a fixed list of IP addresses instead of asking DNS.
struct KnownAddresses: Resolver, Sendable {
    let addresses: [String]
    let loop: any EventLoop

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> { self.answer(.inet, port) }
    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> { self.answer(.inet6, port) }
    func cancelQueries() {}

    private func answer(_ family: NIOBSDSocket.ProtocolFamily, _ port: Int) -> EventLoopFuture<[SocketAddress]> {
        self.loop.makeSucceededFuture(
            self.addresses.compactMap { try? SocketAddress(ipAddress: $0, port: port) }.filter { $0.protocol == family }
        )
    }
}

extension String {
    /// Whether this host is an IPv4 or IPv6 address, and not a name.
    package var isIPAddress: Bool { (try? SocketAddress(ipAddress: self, port: 0)) != nil }

    /// The name of a host as TLS needs it; see RFC 6066.
    var withoutFinalDot: String { self.hasSuffix(".") ? String(self.dropLast()) : self }
}
