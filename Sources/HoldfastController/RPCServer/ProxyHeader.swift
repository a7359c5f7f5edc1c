import NIOCore

/// The first line of a connection from a load balancer, which contains the IP address of the real client. This is
/// version 1 of HAProxy's PROXY protocol.
enum ProxyHeader: Equatable {
    case incomplete
    case invalid
    /// The IP address of the real client. It is nil if the connection does not begin with a PROXY line, or if the load
    /// balancer has connected on its own behalf.
    case client(String?)

    private static let longest = 107

    /// Parses the PROXY line at the beginning of a connection's bytes. If the line is complete, removes it from
    /// `bytes`.
    init(reading bytes: inout ByteBuffer) {
        let start = bytes.readableBytesView.prefix(Self.longest)
        guard zip(start, "PROXY ".utf8).allSatisfy(==) else {
            self = .client(nil)
            return
        }
        guard let end = start.firstIndex(of: UInt8(ascii: "\n")) else {
            self = start.count < Self.longest ? .incomplete : .invalid
            return
        }
        let words = String(decoding: start[..<end].dropLast(), as: UTF8.self).split(separator: " ").map(String.init)
        bytes.moveReaderIndex(to: end + 1)
        if words.count == 6, ["TCP4", "TCP6"].contains(words[1]),
            let address = try? SocketAddress(ipAddress: words[2], port: 0)
        {
            self = .client(address.ipAddress)
        } else {
            self = words.dropFirst().first == "UNKNOWN" ? .client(nil) : .invalid
        }
    }
}
