import FoundationEssentials
import Glibc
import HoldfastCFiles
import NIOSSL

extension NIOSSLContext {
    /// What `openssl x509 -addtrust serverAuth -trustout` appends to a certificate.
    private static let trustForServers: [UInt8] = [0x30, 12, 0x30, 10, 6, 8, 0x2B, 6, 1, 5, 5, 7, 3, 1]

    static func client(roots: NIOSSLTrustRoots) throws -> NIOSSLContext {
        var tls: TLSConfiguration = .makeClientConfiguration()
        tls.minimumTLSVersion = .tlsv12
        // List the signature algorithms explicitly, because BoringSSL's default list lacks P-521 and Ed25519.
        tls.verifySignatureAlgorithms = [
            .ecdsaSecp256R1Sha256, .ecdsaSecp384R1Sha384, .ecdsaSecp521R1Sha512, .ed25519, .rsaPssRsaeSha256,
            .rsaPssRsaeSha384, .rsaPssRsaeSha512, .rsaPkcs1Sha256, .rsaPkcs1Sha384, .rsaPkcs1Sha512,
        ]
        tls.trustRoots = roots
        return try NIOSSLContext(configuration: tls)
    }

    /// Trusts each of these authorities, even if it is not a root, as Go does.
    ///
    /// BoringSSL does that only for a certificate that is marked as trusted, and NIOSSL reads those only from a file.
    static func client(trusting authorities: [NIOSSLCertificate]) throws -> NIOSSLContext {
        // Leave out expired certificates. BoringSSL does not check the date of a marked one, and can choose an expired
        // one instead of its renewal.
        let valid: [NIOSSLCertificate] = authorities.filter { $0.notValidAfter > time(nil) }
        guard !valid.isEmpty else { return try .client(roots: .certificates(authorities)) }
        let text: String = try valid.map { authority in
            let encoded: String = try Data(authority.toDERBytes() + Self.trustForServers)
                .base64EncodedString(options: [.lineLength64Characters, .endLineWithLineFeed])
            return "-----BEGIN TRUSTED CERTIFICATE-----\n\(encoded)\n-----END TRUSTED CERTIFICATE-----\n"
        }.joined()
        let file: Int32 = holdfast_memory_file("authorities")
        defer { close(file) }
        let path: String = "/proc/self/fd/\(file)"
        // Roots also work in a sandbox without `/proc`.
        let isUsable: Bool = write(file, text, text.utf8.count) == text.utf8.count && access(path, R_OK) == 0
        return try .client(roots: isUsable ? .file(path) : .certificates(valid))
    }
}
