package import FoundationEssentials
import HoldfastUtilities
package import NIOSSL

/// The identity of this controller: its cluster, and its certificates. All copies of this value share the certificates,
/// so a renewal affects every copy.
package struct ControllerIdentity: Sendable {
    /// The description of the cluster at the time when the identity was loaded. `members` has the current controllers.
    package let cluster: ClusterDescription
    package let members: MemberList
    /// The record of when the controllers were started. It is used to detect that a controller's disk was replaced by
    /// an older copy. `nil` if the controller has no data directory, as in tests.
    package var starts: StartHistory?
    package let certificates: CertificateStore

    /// The TLS context for a new connection to the API server. Clients can connect without a certificate. But if a
    /// client sends a certificate, this cluster's authority must have issued it.
    package var serverTLS: NIOSSLContext { self.certificates.current.serverTLS }
    /// The TLS context for a new connection to the port for clients; see `TLSSettings`.
    package var clientPortTLS: NIOSSLContext {
        let current = self.certificates.current
        return current.external.withLock { $0 == nil } ? current.serverTLS : current.clientPortTLS
    }
    /// The TLS context for a new connection to another controller. It uses this controller's certificate and trusts
    /// only this cluster's authority.
    package var peerTLS: NIOSSLContext { self.certificates.current.peerTLS }

    package var clusterID: String { self.cluster.clusterID }
    package var id: UInt64 { self.cluster.controllerID }
    package var model: String { self.cluster.model }
    package var controllers: [ClusterController] { self.members.current.controllers }
    package var accounts: [Account] { self.cluster.accounts }
    /// The address of this controller, which clients use.
    package var address: String { self.cluster.controllers.first { $0.id == self.id }?.address ?? "" }

    /// Creates an identity from the description of the cluster and the certificates in PEM format.
    ///
    /// - Parameter files: where the certificates are stored. Without files, they cannot be changed.
    /// - Throws: an error, for example if the certificate was not issued for the controller `cluster.controllerID`,
    ///   does not match the private key, or is not valid at the time `now`.
    package init(
        cluster: ClusterDescription,
        authority: String,
        controller: CertificateAndKey,
        now: Date,
        files: IdentityFiles? = nil
    ) throws(IdentityError) {
        self.cluster = cluster
        self.members = MemberList(cluster, files: files)
        let current = try Certificates(cluster: cluster, authority: authority, controller: controller, now: now)
        self.certificates = CertificateStore(current, cluster: cluster, files: files)
    }

    /// Returns the id of the controller that a certificate belongs to. Throws if the certificate does not belong to a
    /// controller of this cluster. Also checks the signature again, because the authority may have been removed since
    /// the TLS handshake.
    package func peerID(of certificate: NIOSSLCertificate) throws(IdentityError) -> UInt64 {
        let parsed: Certificate
        do { parsed = try Certificate(der: certificate.toDERBytes()) } catch {
            throw IdentityError(.malformed, "the peer's certificate cannot be read", cause: error)
        }
        let name = try ControllerURI(of: parsed)
        guard name.clusterID == self.clusterID else {
            throw IdentityError(
                .foreign,
                "the peer's certificate belongs to cluster \(name.clusterID), but this is \(self.clusterID)"
            )
        }
        guard self.trustsIssuer(of: parsed) else {
            throw IdentityError(.foreign, "the CA of the peer's certificate is no longer trusted")
        }
        guard !self.members.current.excludes(name.controllerID) else {
            throw IdentityError(.refused(.removed), Refusal.removed.summary(for: name.controllerID))
        }
        return name.controllerID
    }

    func trustsIssuer(of certificate: Certificate) -> Bool {
        (try? Certificate.all(in: self.certificates.current.authority).contains(where: certificate.isSigned)) == true
    }
}

/// Why a controller's identity cannot be created or used.
package struct IdentityError: Error, Sendable, CustomStringConvertible {
    package enum Code: Sendable, Hashable {
        /// A file does not exist.
        case missing
        /// A file or directory cannot be read or written.
        case inaccessible
        /// A file or a certificate has invalid contents.
        case malformed
        /// A certificate has expired or is not valid yet.
        case expired
        /// A certificate was issued by another authority, or for another cluster or controller.
        case foreign
        /// The private key does not match the certificate.
        case mismatched
        /// The list of controllers is not valid. For example, a cluster cannot have four controllers.
        case invalidCluster
        /// The controller must never run again. The reason is nil if the stored message names none.
        case refused(Refusal?)
        /// An identity already exists and is not overwritten.
        case alreadyExists
    }

    package var code: Code
    package var message: String
    /// The original error, if there is one.
    package var cause: (any Error)?

    package init(_ code: Code, _ message: String, cause: (any Error)? = nil) {
        self.code = code
        self.message = message
        self.cause = cause
    }

    package var description: String { self.message }
}
