package import NIOCore

extension SocketAddress {
    /// Creates the address for a server. If `host` is not an IP address, this blocks while it resolves the name.
    ///
    /// Use this instead of `ServerBootstrap.bind(host:port:)`, which passes even IP addresses to the system's resolver.
    /// The resolver rejects `::` and `::1` on a network with only IPv4, and `127.0.0.1` on a network with only IPv6
    /// (SwiftNIO 2.101.2, glibc 2.36).
    package init(listeningOn host: String, port: Int) throws {
        self = try (try? Self(ipAddress: host, port: port)) ?? .makeAddressResolvingHost(host, port: port)
    }
}
