import NIOCore

/// Reads the line with which a load balancer names its client: version 1 of HAProxy's PROXY protocol.
enum ProxyHeader: Equatable {
    case incomplete
    case invalid
    /// The address is nil if the connection has no such line, or if the balancer itself is the client.
    case client(String?)

    private static let longest = 107

    /// Removes the line from the beginning of a connection's bytes.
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
