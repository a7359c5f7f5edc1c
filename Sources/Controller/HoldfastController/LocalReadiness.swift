import HoldfastRPC
import HoldfastUtilities
import NIOHTTP1
import NIOPosix
import NIOSSL

extension ControllerConfiguration {
    /// Requests `/ready` from the controller with these settings on this host. Returns why it is not ready, or nil if
    /// it is.
    package func readinessProblem() async throws -> String? {
        var tls = TLSConfiguration.makeClientConfiguration()
        // The request contains no secret, and an empty controller has no files with which to check its certificate.
        (tls.certificateVerification, tls.trustRoots) = (.none, .certificates([]))
        let context = try NIOSSLContext(configuration: tls)
        do {
            // The server ignores the offer of a WebSocket on this path, and sends its ordinary response.
            _ = try await RPCClient.connect(
                host: ["::", "0.0.0.0"].contains(self.listen.host) ? "127.0.0.1" : self.listen.host,
                port: self.listen.port,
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
