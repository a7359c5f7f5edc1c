import NIOSSL

extension NIOSSLCertificate {
    /// Throws if the certificate has alternative names, but none of them is a DNS name that matches `host` (RFC 9525, section 6.3).
    ///
    /// Call this after SwiftNIO SSL has verified the certificate. That library has no public API for these names.
    func requireDNSName(_ host: String) throws {
        let (extensionsTag, dnsTag): (UInt8, UInt8) = (0xA3, 0x82)
        let alternativeNamesID: ArraySlice<UInt8> = [0x55, 0x1D, 0x11]
        // RFC 5280, section 4.1, defines this structure.
        let fields = DERElement(tag: 0, content: try self.toDERBytes()[...]).children.first?.children.first?.children
        let extensions = fields?.first { $0.tag == extensionsTag }?.children.first?.children
        guard let found = extensions?.first(where: { $0.children.first?.content == alternativeNamesID }) else { return }
        let names = (found.children.last?.children.first?.children ?? []).filter { $0.tag == dnsTag }

        func labels(_ name: String) -> [Substring] { name.lowercased().split(separator: ".") }
        let accepted = [labels(host), ["*"] + labels(host).dropFirst()]
        guard names.contains(where: { accepted.contains(labels(String(decoding: $0.content, as: UTF8.self))) }) else {
            throw NIOSSLExtraError.failedToValidateHostname
        }
    }
}

private struct DERElement {
    var tag: UInt8
    var content: ArraySlice<UInt8>

    var children: [DERElement] {
        var (rest, children) = (self.content, [DERElement]())
        while let tag = rest.popFirst(), let first = rest.popFirst(), first <= 0x83 {
            let lengthBytes = first < 0x80 ? 0 : Int(first & 0x7F)
            let length = first < 0x80 ? Int(first) : rest.prefix(lengthBytes).reduce(0) { $0 << 8 | Int($1) }
            children.append(DERElement(tag: tag, content: rest.dropFirst(lengthBytes).prefix(length)))
            rest = rest.dropFirst(lengthBytes + length)
        }
        return children
    }
}
