import FoundationEssentials
import NIOSSL

/// What an operator has configured for the certificates that clients see.
package struct TLSSettings: Sendable, Hashable {
    /// The path of a file with a certificate from an authority outside the cluster, followed by its intermediate
    /// certificates.
    package var certificate: String?
    package var key: String?
    /// More host names and IP addresses for the controller's own certificate.
    package var names: [String] = []

    package init() {}

    /// Throws an error if the controller with this identity cannot apply the settings. Changes no files.
    package func check(for identity: IdentityFiles) throws(IdentityError) {
        if let pem = try self.read() { _ = try ExternalCertificate(pem, now: Date()) }
        guard let own = try? Certificate(pem: identity.read(identity.certificate)),
            let name = self.names.first(where: { !own.isValid(for: $0) }),
            (try? identity.signer(of: identity.readDescription())) == nil
        else { return }
        throw IdentityError(
            .missing,
            "cannot add \(name) to the certificate without \(identity.authorityKey): restore that file, or remove the name from \"tls-names\""
        )
    }
    func read() throws(IdentityError) -> CertificateAndKey? {
        guard let certificate = self.certificate, let key = self.key else { return nil }
        let files = IdentityFiles(directory: "")
        do { return CertificateAndKey(certificate: try files.read(certificate), privateKey: try files.read(key)) } catch
        {
            throw IdentityError(
                .inaccessible,
                "cannot read \(certificate) or \(key): check \"tls-certificate\", \"tls-key\" and the permissions",
                cause: error
            )
        }
    }
}

/// A checked certificate whose issuer is not the cluster's authority.
struct ExternalCertificate: Sendable {
    let pem: CertificateAndKey
    let expiry: Date
    private(set) var tls = NIOSSLContextConfigurationOverride()

    init(_ pem: CertificateAndKey, now: Date) throws(IdentityError) {
        guard let all = try? Certificate.all(in: pem.certificate), let leaf = all.first,
            let chain = try? NIOSSLCertificate.fromPEMBytes(Array(pem.certificate.utf8))
        else {
            throw IdentityError(
                .malformed,
                "\"tls-certificate\" is not valid: use a file with complete PEM certificates"
            )
        }
        guard all.allSatisfy(\.hasSupportedKey) else {
            throw IdentityError(
                .malformed,
                "\"tls-certificate\" has an unsupported key: use RSA with 2048 to 8192 bits, Ed25519, or the named curve P-256, P-384 or P-521"
            )
        }
        guard leaf.isForServers else {
            throw IdentityError(
                .malformed,
                "\"tls-certificate\" is not for servers: use one that allows serverAuth and digitalSignature"
            )
        }
        guard (try? leaf.belongs(to: PrivateKey(pem: pem.privateKey))) == true,
            let key = try? NIOSSLPrivateKey(bytes: Array(pem.privateKey.utf8), format: .pem)
        else {
            throw IdentityError(
                .mismatched,
                "\"tls-key\" must be the unencrypted PEM key of the first certificate in \"tls-certificate\""
            )
        }
        guard leaf.notBefore <= now, now <= leaf.notAfter else {
            throw IdentityError(
                .expired,
                "\"tls-certificate\" is valid only from \(leaf.notBefore) to \(leaf.notAfter): renew it, or check the clock"
            )
        }
        (self.pem, self.expiry) = (pem, leaf.notAfter)
        self.tls.certificateChain = chain.map { .certificate($0) }
        self.tls.privateKey = .privateKey(key)
    }
}
