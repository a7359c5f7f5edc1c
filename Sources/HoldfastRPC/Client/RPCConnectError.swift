import Glibc
import NIOCore
package import NIOHTTP1
import NIOPosix
import NIOSSL

/// The error for a failed attempt to connect to a controller.
package struct RPCConnectError: Error, Sendable, CustomStringConvertible {
    package enum Code: Sendable, Hashable {
        /// The host does not exist, cannot be reached, or refuses connections at this port.
        case unreachable
        case timedOut
        /// The TLS handshake failed, for example because of an unknown authority, a wrong name or an expired
        /// certificate. Also used for other TLS errors.
        case notTrusted
        /// The server answered the HTTP upgrade request with this status instead of 101.
        case refused(HTTPResponseStatus)
        /// The server closed the connection before the upgrade was complete, or sent an invalid response. Also used for
        /// errors that no other case describes.
        case protocolViolation
        case cancelled
    }

    package var code: Code
    package var message: String
    /// The original error, if there is one.
    package var cause: (any Error)?
    /// Whether the host has answered that no process listens at the port.
    package private(set) var isPortClosed = false
    /// The headers of the response, if the code is `refused`.
    package internal(set) var headers = HTTPHeaders()

    package init(_ code: Code, _ message: String, cause: (any Error)? = nil) {
        self.code = code
        self.message = message
        self.cause = cause
    }

    package var description: String { self.message }

    /// Converts an error that occurred while connecting to `address`, for example an error of SwiftNIO or TLS.
    package init(connecting address: String, cause: any Error, server: String = "controller") {
        switch cause {
        case let error as RPCConnectError: self = error
        case ChannelError.connectTimeout:
            self.init(
                .timedOut,
                "\(address) does not respond: is the \(server) up and the network open?",
                cause: cause
            )
        case NIOSSLError.uncleanShutdown, NIOSSLError.handshakeFailed(.sslError([.eofDuringHandshake])):
            self.init(.protocolViolation, "\(address) closed the connection", cause: cause)
        case let error as NIOSSLExtraError where error == .failedToValidateHostname:
            self.init(
                .notTrusted,
                "the certificate of \(address) is for another host: connect with a name that it contains",
                cause: cause
            )
        case is NIOSSLError, is BoringSSLError, is NIOSSLExtraError:
            self.init(
                .notTrusted,
                "the TLS handshake with \(address) failed: check that ca-certificate belongs to this cluster, and "
                    + "that the clocks of both hosts are right",
                cause: cause
            )
        case let error as NIOConnectionError:
            if let first = error.connectionErrors.first {
                self.init(connecting: address, cause: first.error, server: server)
                self.cause = error
            } else {
                self.init(
                    .unreachable,
                    "\(address) cannot be resolved: check the name of the host, and whether DNS works",
                    cause: error
                )
            }
        case let error as IOError where error.errnoCode == ECONNREFUSED:
            self.init(.unreachable, "\(address) refuses connections: is the \(server) running?", cause: cause)
            self.isPortClosed = true
        case let error as IOError where error.errnoCode == ECONNRESET || error.errnoCode == EPIPE:
            self.init(.protocolViolation, "\(address) closed the connection", cause: cause)
        case let error as IOError:
            let reason = String(cString: strerror(error.errnoCode))
            self.init(.unreachable, "cannot reach \(address): \(reason)", cause: cause)
        default: self.init(.protocolViolation, "\(address): \(cause)", cause: cause)
        }
    }
}
