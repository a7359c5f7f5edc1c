package import FoundationEssentials
import HoldfastUtilities
import NIOCore
import NIOSSL

/// The certificate of a controller and the authorities that it trusts, after they have been checked.
package struct Certificates: Sendable {
    /// Describes one certificate for operators.
    package struct Summary: Sendable, Hashable {
        /// The SHA-256 hash of the certificate, in hexadecimal digits.
        package var fingerprint: String
        package var expiry: Date
        var start: Date

        fileprivate init(_ certificate: Certificate) {
            self.fingerprint = certificate.fingerprint
            self.expiry = certificate.notAfter
            self.start = certificate.notBefore
        }
    }

    /// The certificates of the trusted authorities, in PEM format. There are two while the authority is being replaced.
    package let authority: String
    package let authorities: [Summary]
    /// The authority that has issued the controller's certificate.
    package let issuer: Summary
    package let own: Summary
    let controller: CertificateAndKey
    let serverTLS: NIOSSLContext
    let peerTLS: NIOSSLContext
    /// The TLS context of the port for clients. It presents `external` if that is set. Otherwise, or if the client asks
    /// for the host name `juju-apiserver`, it presents the controller's own certificate.
    let clientPortTLS: NIOSSLContext
    /// The certificate that the operator has configured for clients, if any. It is shared by reference, so it stays in
    /// use when the controller's own certificate is renewed.
    let external: Locked<ExternalCertificate?>

    /// The earliest expiry of the controller's certificate, its issuer and the external certificate.
    package var expiry: Date {
        min(self.own.expiry, self.issuer.expiry, self.external.withLock { $0?.expiry } ?? .distantFuture)
    }

    /// Whether `earlier` trusted a certificate authority that these certificates no longer trust. Connections that
    /// relied on that authority must then be closed.
    package func hasRemovedAuthority(since earlier: Certificates) -> Bool {
        !earlier.authorities.allSatisfy(self.authorities.contains)
    }

    init(
        cluster: ClusterDescription,
        authority: String,
        controller: CertificateAndKey,
        now: Date,
        external: Locked<ExternalCertificate?> = Locked(nil)
    ) throws(IdentityError) {
        let authorities: [Certificate]
        let certificate: Certificate
        let key: PrivateKey
        var file = "ca.pem"
        do {
            authorities = try Certificate.all(in: authority)
            file = "controller.pem"
            certificate = try Certificate(pem: controller.certificate)
            file = "controller.key"
            key = try PrivateKey(pem: controller.privateKey)
        } catch {
            throw IdentityError(
                .malformed,
                "identity/\(file) is not a valid PEM file: restore only this file, or see 'After damage to a data directory' in backups.md",
                cause: error
            )
        }
        guard let issuer = authorities.first(where: certificate.isSigned) else {
            throw IdentityError(
                .foreign,
                "the controller's certificate was not issued by this cluster's CA: issue a new one"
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
        self.authority = authority
        self.authorities = authorities.map(Summary.init)
        self.issuer = Summary(issuer)
        self.own = Summary(certificate)
        self.controller = controller
        self.external = external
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
            // The default list also has the curve P-384. A client that chose it would make each handshake several times
            // as expensive for the server.
            server.curves = [.x25519_MLKEM768, .x25519, .secp256r1]
            server.certificateVerification = .optionalVerification
            server.trustRoots = roots
            // Name the authority in the request for a certificate. Otherwise Java, Go and browsers offer a certificate
            // that they own for another service, and the handshake fails.
            server.sendCANameList = true
            self.serverTLS = try NIOSSLContext(configuration: server)
            server.sslContextCallback = { client, promise in
                promise.succeed(
                    client.serverHostname == "juju-apiserver" ? .noChanges : external.withLock { $0?.tls } ?? .noChanges
                )
            }
            self.clientPortTLS = try NIOSSLContext(configuration: server)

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
}
