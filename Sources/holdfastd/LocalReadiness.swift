import HoldfastRPC
import HoldfastUtilities
import NIOHTTP1
import NIOPosix
import NIOSSL

extension ControllerConfiguration {
    /// Where a command on the same host finds the controller with these settings.
    var localAddress: HostAndPort {
        ["::", "0.0.0.0"].contains(self.listen.host)
            ? HostAndPort(host: "127.0.0.1", port: self.listen.port) : self.listen
    }

    /// Requests `/ready` from the controller with these settings on this host. Returns why it is not ready, or nil if
    /// it is.
    package func readinessProblem() async throws -> String? {
        var tls = TLSConfiguration.makeClientConfiguration()
        // Skip the certificate check. The request contains no secret, and a controller without data has no files
        // against which its certificate could be checked.
        (tls.certificateVerification, tls.trustRoots) = (.none, .certificates([]))
        let context = try NIOSSLContext(configuration: tls)
        do {
            // `RPCClient` serves as a plain HTTP client here. It asks for a WebSocket upgrade, but on the path `/ready`
            // the server ignores that and sends an ordinary HTTP response.
            _ = try await RPCClient.connect(
                host: self.localAddress.host,
                port: self.localAddress.port,
                path: "/ready",
                tls: context,
                group: MultiThreadedEventLoopGroup.singleton
            )
            return "another program listens on port \(self.listen.port)"
        } catch {
            return error.code == .refused(.ok) ? nil : error.message
        }
    }
}
