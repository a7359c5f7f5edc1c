package import NIOCore

extension SocketAddress {
    /// Creates the address for a server. If `host` is not an IP address, this blocks while it resolves the name.
    ///
    /// `ServerBootstrap.bind(host:port:)` also passes IP addresses to the resolver, which rejects `::` and `::1` on a
    /// network with only IPv4, and `127.0.0.1` on one with only IPv6.
    package init(listeningOn host: String, port: Int) throws {
        self = try (try? Self(ipAddress: host, port: port)) ?? .makeAddressResolvingHost(host, port: port)
    }
}
