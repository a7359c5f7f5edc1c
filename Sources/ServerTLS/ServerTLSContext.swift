import CServerTLS
package import NIOCore
import NIOSSL

/// The certificates and settings of a server for TLS 1.2 and 1.3. Thread-safe.
package final class ServerTLSContext: Sendable {
    /// Nothing changes the settings after `init`. BoringSSL protects the rest of the context with its own lock.
    nonisolated(unsafe) let pointer: OpaquePointer

    /// Creates a context from texts in PEM format.
    ///
    /// - Parameter authorities: clients need no certificate. But if a client sends one, one of these authorities must have issued it.
    /// - Throws: if a text is invalid, or if the key does not belong to the first certificate of the chain.
    package init(chain: String, privateKey: String, authorities: String) throws(ServerTLSError) {
        guard let pointer = holdfast_tls_context_new(chain, privateKey, authorities, defaultCipherSuites) else {
            throw .take()
        }
        self.pointer = pointer
    }

    deinit { holdfast_tls_context_free(self.pointer) }

    /// Returns the handler that encrypts and decrypts one connection.
    ///
    /// If the client has a certificate, later handlers receive it as a user event of the type `NIOSSLCertificate`, after it was verified
    /// and before any bytes. They must not write before they have received bytes.
    package func makeHandler() throws(ServerTLSError) -> any ChannelHandler { try ServerTLSHandler(self) }
}

/// An error that BoringSSL has reported.
package struct ServerTLSError: Error, Hashable, CustomStringConvertible {
    /// BoringSSL's name for the error, such as `CERTIFICATE_VERIFY_FAILED`.
    package let name: String

    package var description: String { "TLS error \(self.name)" }

    /// Removes and returns the error of the call that has just failed on this thread.
    static func take() -> Self { Self(name: String(cString: holdfast_tls_take_error())) }
}
