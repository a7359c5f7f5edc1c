import FoundationEssentials
import Glibc
import NIOSSL

extension NIOSSLContext {
    /// What `openssl x509 -addtrust serverAuth -trustout` appends to a certificate.
    private static let trustForServers: [UInt8] = [0x30, 12, 0x30, 10, 6, 8, 0x2B, 6, 1, 5, 5, 7, 3, 1]
    /// `F_SETPIPE_SZ`, which Swift's module of the C library does not declare.
    private static let setPipeSize: Int32 = 1_031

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

    /// Trusts each of these certificates, even if it is not a root, as Go does.
    ///
    /// BoringSSL does that only for a certificate that is marked as trusted, and NIOSSL reads those only from a file.
    static func client(trusting authorities: [NIOSSLCertificate]) throws -> NIOSSLContext {
        let text: String = try authorities.map { authority in
            let marked: String = try Data(authority.toDERBytes() + Self.trustForServers)
                .base64EncodedString(options: [.lineLength64Characters, .endLineWithLineFeed])
            return "-----BEGIN TRUSTED CERTIFICATE-----\n\(marked)\n-----END TRUSTED CERTIFICATE-----\n"
        }.joined()
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0 else { throw NIOSSLError.failedToLoadCertificate }
        defer { close(ends[0]) }
        _ = (fcntl(ends[1], Self.setPipeSize, Int32(clamping: text.utf8.count)), fcntl(ends[1], F_SETFL, O_NONBLOCK))
        let count: Int = write(ends[1], text, text.utf8.count)
        close(ends[1])
        guard count == text.utf8.count else { throw NIOSSLError.failedToLoadCertificate }
        return try .client(roots: .file("/proc/self/fd/\(ends[0])"))
    }
}
