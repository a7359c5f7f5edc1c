import NIOSSL

extension NIOSSLCertificate {
    /// Throws if the certificate has alternative names, but none of them is a DNS name that matches `host` (RFC 9525,
    /// section 6.3).
    ///
    /// Call this after SwiftNIO SSL has verified the certificate.
    func requireDNSName(_ host: String) throws {
        let alternativeNames = self._subjectAlternativeNames()
        guard !alternativeNames.isEmpty else { return }
        let names = alternativeNames.filter { $0.nameType == .dnsName }

        func labels(_ name: String) -> [Substring] { name.lowercased().split(separator: ".") }
        let accepted = [labels(host), ["*"] + labels(host).dropFirst()]
        guard names.contains(where: { accepted.contains(labels(String(decoding: $0.contents, as: UTF8.self))) }) else {
            throw NIOSSLExtraError.failedToValidateHostname
        }
    }
}
