/// A network address written as `host:port`, with IPv6 addresses in brackets.
package struct HostAndPort: Sendable, Hashable, CustomStringConvertible {
    /// A host name or an IP address, without brackets.
    package let host: String
    /// The port. 0 is valid and lets the system choose a port to listen on.
    package let port: Int

    /// Thrown for text that is not a valid address.
    package struct ParseError: Error, Sendable, Hashable, CustomStringConvertible {
        package let text: String

        package var description: String { "\"\(self.text)\" is not an address: write HOST:PORT" }
    }

    package init(host: String, port: Int) {
        self.host = host
        self.port = port
    }

    package init(_ text: String) throws(ParseError) {
        guard let colon = text.lastIndex(of: ":"), let port = UInt16(text[text.index(after: colon)...]) else {
            throw ParseError(text: text)
        }
        var host = text[..<colon]
        let isBracketed = host.first == "[" && host.last == "]"
        if isBracketed { host = host.dropFirst().dropLast() }
        guard !host.isEmpty, isBracketed || !host.contains(":"), host.utf8.count <= 253 else {
            throw ParseError(text: text)
        }
        self.host = String(host)
        self.port = Int(port)
    }

    package var description: String {
        self.host.contains(":") ? "[\(self.host)]:\(self.port)" : "\(self.host):\(self.port)"
    }
}

extension HostAndPort: Codable {
    package init(from decoder: any Decoder) throws { try self.init(String(from: decoder)) }
    package func encode(to encoder: any Encoder) throws { try self.description.encode(to: encoder) }
}
