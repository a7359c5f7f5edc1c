package import FoundationEssentials
package import NIOSSL

/// The identity of this controller: its cluster, its certificate, and the TLS contexts that use it.
package struct ControllerIdentity: Sendable {
    package let cluster: ClusterDescription
    /// The certificate of the cluster's authority, in PEM format. Clients must trust it.
    package let authority: String
    /// The TLS context of the API server. Clients can connect without a certificate. But if a client sends a
    /// certificate, this cluster's authority must have issued it.
    package let serverTLS: NIOSSLContext
    /// The TLS context for connections that this controller opens to other controllers. It uses this controller's
    /// certificate and trusts only this cluster's authority.
    package let peerTLS: NIOSSLContext
    /// When the certificate of the controller or of the authority expires, whichever is earlier.
    package let expiry: Date

    package var clusterID: String { self.cluster.clusterID }
    package var id: UInt64 { self.cluster.controllerID }
    package var model: String { self.cluster.model }
    package var controllers: [ClusterController] { self.cluster.controllers }
    package var accounts: [Account] { self.cluster.accounts }
    /// The address of this controller, which other controllers and clients use.
    package var address: String { self.cluster.controllers.first { $0.id == self.id }?.address ?? "" }

    /// Creates an identity from the description of the cluster and the certificates in PEM format.
    ///
    /// - Throws: an error, for example if the certificate was not issued for the controller `cluster.controllerID`,
    ///   does not match the private key, or is not valid at the time `now`.
    package init(
        cluster: ClusterDescription,
        authority: String,
        controller: CertificateAndKey,
        now: Date
    ) throws(IdentityError) {
        let authorityCertificate: Certificate
        let certificate: Certificate
        let key: PrivateKey
        do {
            authorityCertificate = try Certificate(pem: authority)
            certificate = try Certificate(pem: controller.certificate)
            key = try PrivateKey(pem: controller.privateKey)
        } catch {
            throw IdentityError(
                .malformed,
                "ca.pem, controller.pem or controller.key is not a valid PEM file: restore it from a backup",
                cause: error
            )
        }
        guard certificate.isSigned(by: authorityCertificate) else {
            throw IdentityError(
                .foreign,
                "the controller's certificate was not issued by this cluster's authority: issue a new one"
            )
        }
        let (notBefore, notAfter) = (certificate.notBefore, certificate.notAfter)
        guard notBefore <= now, now <= notAfter else {
            throw IdentityError(
                .expired,
                "the controller's certificate is valid only from \(notBefore) to \(notAfter): check the clock, or issue a "
                    + "new one"
            )
        }
        let name = try ControllerURI(of: certificate)
        guard name.clusterID == cluster.clusterID, name.controllerID == cluster.controllerID else {
            throw IdentityError(
                .foreign,
                "the certificate belongs to controller \(name.controllerID) of cluster \(name.clusterID), but this is "
                    + "controller \(cluster.controllerID) of \(cluster.clusterID): restore the right files"
            )
        }
        guard certificate.belongs(to: key) else {
            throw IdentityError(
                .mismatched,
                "the controller's key does not belong to its certificate: restore the right files"
            )
        }
        self.cluster = cluster
        self.authority = authority
        self.expiry = min(notAfter, authorityCertificate.notAfter)
        do {
            let chain: [NIOSSLCertificateSource] = try NIOSSLCertificate.fromPEMBytes(
                Array(controller.certificate.utf8)
            )
            .map { .certificate($0) }
            let privateKey = NIOSSLPrivateKeySource.privateKey(
                try NIOSSLPrivateKey(bytes: Array(controller.privateKey.utf8), format: .pem)
            )
            let roots = NIOSSLTrustRoots.certificates(try NIOSSLCertificate.fromPEMBytes(Array(authority.utf8)))

            var server = TLSConfiguration.makeServerConfiguration(certificateChain: chain, privateKey: privateKey)
            server.minimumTLSVersion = .tlsv12
            server.certificateVerification = .optionalVerification
            server.trustRoots = roots
            self.serverTLS = try NIOSSLContext(configuration: server)

            var peer = TLSConfiguration.makeClientConfiguration()
            peer.minimumTLSVersion = .tlsv12
            peer.certificateChain = chain
            peer.privateKey = privateKey
            peer.trustRoots = roots
            self.peerTLS = try NIOSSLContext(configuration: peer)
        } catch {
            throw IdentityError(.malformed, "TLS does not accept the controller's certificate or key", cause: error)
        }
    }

    /// Returns the account with this name, or `nil` if the token is wrong or there is no such account.
    package func account(name: String, token: String) -> Account? {
        self.accounts.first { $0.name == name && $0.accepts(token) }
    }

    /// Returns the account that has this token, or `nil` if no account has it.
    package func account(token: String) -> Account? {
        self.accounts.first { $0.accepts(token) }
    }

    /// Returns the id of the controller that a certificate belongs to. Throws if the certificate does not belong to a
    /// controller of this cluster. This method does not check the signature, because TLS has already done so.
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
        guard self.controllers.contains(where: { $0.id == name.controllerID }) else {
            throw IdentityError(
                .foreign,
                "the peer's certificate belongs to controller \(name.controllerID), which is not a member of the cluster"
            )
        }
        return name.controllerID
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
